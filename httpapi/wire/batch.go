package wire

import (
	"slices"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/highwater/highwater/lease"
)

// Batch is the body of POST /v1/batch.
type Batch struct {
	Operations []Operation `json:"operations"`
}

// Operation is an element of a batch. Only the fields of its kind, Op, are set.
type Operation struct {
	Op          string         `json:"op"`
	Resource    string         `json:"resource,omitzero"`
	Sequence    string         `json:"sequence,omitzero"`
	Holder      string         `json:"holder,omitzero"`
	Token       lease.Token    `json:"token,omitzero"`
	TTLMS       int64          `json:"ttl_ms,omitzero"`
	Session     string         `json:"session,omitzero"`
	Metadata    jsontext.Value `json:"metadata,omitzero"`
	LockDelayMS int64          `json:"lock_delay_ms,omitzero"`
	Count       int            `json:"count,omitzero"`
	Limit       int            `json:"limit,omitzero"`
	MinHoldMS   int64          `json:"min_hold_ms,omitzero"`
}

// FromBatch converts operations to a request body. It omits what a batch does not support: waits and further resources.
func FromBatch(operations []lease.Operation) Batch {
	all := make([]Operation, len(operations))
	for i, o := range operations {
		all[i] = FromOperation(o)
	}
	return Batch{all}
}

// FromOperation returns one element of [FromBatch].
func FromOperation(o lease.Operation) Operation {
	switch {
	case o.Acquire != nil:
		a := FromAcquire(*o.Acquire)
		return Operation{
			Op: "acquire", Resource: o.Acquire.Resource, Holder: a.Holder, TTLMS: a.TTLMS, Session: a.Session,
			Metadata: a.Metadata, LockDelayMS: a.LockDelayMS, Limit: a.Limit, MinHoldMS: a.MinHoldMS,
		}
	case o.Renew != nil:
		r := o.Renew
		return Operation{Op: "renew", Resource: r.Resource, Token: r.Token, TTLMS: r.TTL.Milliseconds()}
	case o.Release != nil:
		return Operation{Op: "release", Resource: o.Release.Resource, Token: o.Release.Token}
	case o.Next != nil:
		return Operation{Op: "next", Sequence: o.Next.Name, Count: o.Next.Count}
	}
	return Operation{}
}

// Append writes the operation to b as json.Marshal would, except that it copies the metadata unchecked.
func (o Operation) Append(b []byte) []byte {
	text := func(prefix, value string) {
		if value != "" {
			b = appendString(append(b, prefix...), value)
		}
	}
	number := func(prefix string, value int64) {
		if value != 0 {
			b = strconv.AppendInt(append(b, prefix...), value, 10)
		}
	}
	b = appendString(append(b, `{"op":`...), o.Op)
	text(`,"resource":`, o.Resource)
	text(`,"sequence":`, o.Sequence)
	text(`,"holder":`, o.Holder)
	number(`,"token":`, int64(o.Token))
	number(`,"ttl_ms":`, o.TTLMS)
	text(`,"session":`, o.Session)
	if len(o.Metadata) > 0 {
		b = append(append(b, `,"metadata":`...), o.Metadata...)
	}
	number(`,"lock_delay_ms":`, o.LockDelayMS)
	number(`,"count":`, int64(o.Count))
	number(`,"limit":`, int64(o.Limit))
	number(`,"min_hold_ms":`, o.MinHoldMS)
	return append(b, '}')
}

// Results is the response to POST /v1/batch. Each result is the body of the equivalent single request, plus its status.
type Results []lease.OperationResult

// Append writes the results to b; ops are the requests, in the same order. If any result is replayed, the response as a
// whole is marked as replayed too.
func (rs Results) Append(b []byte, ops []lease.Operation) []byte {
	b = append(b, `{"results":[`...)
	for i, r := range rs {
		if i > 0 {
			b = append(b, ',')
		}
		switch {
		case r.Err != nil:
			b = FromError(r.Err).Append(b)
			continue
		case ops[i].Acquire != nil:
			b = withStatus(FromLease(r.Lease).Append(b), "201")
		case ops[i].Renew != nil:
			b = withStatus(FromLease(r.Lease).Append(b), "200")
		case ops[i].Release != nil:
			b = withStatus(Released{Released: true, Replayed: r.Replayed}.Append(b), "200")
		default:
			b = withStatus(FromRange(r.Range).Append(b), "200")
		}
	}
	b = append(b, ']')
	if slices.ContainsFunc(rs, func(r lease.OperationResult) bool { return r.Replayed }) {
		b = append(b, `,"replayed":true`...)
	}
	return append(b, '}')
}

// withStatus adds the status to an object that was just written.
func withStatus(b []byte, status string) []byte {
	b = append(b[:len(b)-1], `,"status":`...)
	return append(append(b, status...), '}')
}
