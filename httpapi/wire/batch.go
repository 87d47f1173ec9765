package wire

import (
	"encoding/json/jsontext"
	"slices"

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

// FromBatch converts operations to a request body. It omits what a batch does not support: an acquire's wait, and its
// resources after the first.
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
	e := encoder(b).text(`{"op":`, o.Op).optionalText(`,"resource":`, o.Resource)
	e = e.optionalText(`,"sequence":`, o.Sequence).optionalText(`,"holder":`, o.Holder)
	e = e.optionalInt(`,"token":`, int64(o.Token)).optionalInt(`,"ttl_ms":`, o.TTLMS)
	e = e.optionalText(`,"session":`, o.Session).optionalMetadata(o.Metadata)
	e = e.optionalInt(`,"lock_delay_ms":`, o.LockDelayMS).optionalInt(`,"count":`, int64(o.Count))
	return e.optionalInt(`,"limit":`, int64(o.Limit)).optionalInt(`,"min_hold_ms":`, o.MinHoldMS).raw("}")
}

// Results is the response to POST /v1/batch. Each result is the body of the equivalent single request, plus its status.
type Results []lease.OperationResult

// Append writes the results to b. ops are the batch's operations, in the same order. If any result is that of an
// earlier request with the same idempotency key, the whole response gets "replayed":true too.
func (rs Results) Append(b []byte, ops []lease.Operation) []byte {
	b = append(b, `{"results":[`...)
	for i, r := range rs {
		if i > 0 {
			b = append(b, ',')
		}
		switch {
		case r.Err != nil:
			b = FromError(r.Err).Append(b)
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
	return encoder(b).raw("]").end(slices.ContainsFunc(rs, func(r lease.OperationResult) bool { return r.Replayed }))
}

// withStatus adds the status to an object that was just written.
func withStatus(b []byte, status string) []byte {
	return encoder(b[:len(b)-1]).raw(`,"status":`).raw(status).raw("}")
}
