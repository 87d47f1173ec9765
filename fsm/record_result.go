package fsm

import (
	"bytes"
	"fmt"

	"github.com/highwater/highwater/lease"
)

// Result is the outcome of one command. If Err is nil, the fields for the command's kind are set.
type Result struct {
	Err   *lease.Error
	Lease lease.Lease // the result of Acquire and Renew
	// Queued means that the Acquire is waiting, and that its outcome will follow in a [Settled]. Position is its place
	// in the queue, counted from 1. If it waits for several resources, Position is the highest of its places.
	Queued   bool
	Position int
	Range    lease.Range   // the result of Next: the values issued from a sequence
	Session  lease.Session // the result of CreateSession and RenewSession
	Token    lease.Token   // Revoke: the revoked token
	// Sequence is the result of StartSequence. Created is true if that command created the sequence, and false if it
	// restarted an existing, frozen sequence.
	Sequence lease.Sequence
	Created  bool
	Batch    []Result // Batch: one for each command
	// Replayed reports that this is the stored result of an earlier request with the same idempotency key. A result
	// that is an Err, Lease, Range or Session uses the Replayed field of that value instead.
	Replayed bool
}

// Settled is the end of a request's wait: a lease or an error. lease.ReasonWaitAgain means that a retry with the same
// idempotency key has taken over the queue position.
type Settled struct {
	Request lease.RequestID
	Result  Result
	Node    string // ID of the node that sent Request and holds the client's connection
}

// The kinds of results. Nodes forward results to each other, and store them under idempotency keys. Numbers are never
// reused.
const (
	resultDone     = 1 // a success without a value
	resultError    = 2
	resultLease    = 3
	resultRange    = 4 // values issued from a sequence: name, first, last, replayed
	resultQueued   = 5 // an acquire that is waiting: its position in the queue
	resultSession  = 6
	resultToken    = 7
	resultSequence = 8  // a started sequence: its description, and whether it was created
	resultBatch    = 9  // the results of a batch: their number, and then each with its length
	resultReplayed = 10 // a prefix to another kind, which marks the result as that of an earlier request
	// resultCompactBatch is a smaller form of resultBatch; see record_key_result.go. It is only stored under
	// idempotency keys, and never forwarded between nodes.
	resultCompactBatch = 11
)

// minResult is the minimum size of a result with its length, in bytes.
const minResult = 2

// AppendResult encodes r, in which the fields of at most one kind of result are set.
func AppendResult(dst []byte, r Result) []byte {
	w := writer(dst)
	if r.Replayed || r.Err != nil && r.Err.Replayed {
		w = w.byte(resultReplayed)
	}
	switch {
	case r.Err != nil:
		return w.byte(resultError).error(r.Err)
	case r.Lease.Token != 0:
		return w.byte(resultLease).lease(r.Lease)
	case r.Range.Last != 0:
		return w.byte(resultRange).text(r.Range.Name).token(r.Range.First).token(r.Range.Last).bool(r.Range.Replayed)
	case r.Queued:
		return w.byte(resultQueued).int(int64(r.Position))
	case r.Session.ID != (lease.SessionID{}):
		return w.byte(resultSession).session(r.Session)
	case r.Token != 0:
		return w.byte(resultToken).token(r.Token)
	case r.Sequence.Name != "":
		return w.byte(resultSequence).sequence(r.Sequence).bool(r.Created)
	case len(r.Batch) > 0:
		w = w.byte(resultBatch).uint(uint64(len(r.Batch)))
		var body []byte
		for _, one := range r.Batch {
			body = AppendResult(body[:0], one)
			w = w.bytes(body, unlimited)
		}
		return w
	}
	return w.byte(resultDone)
}

// DecodeResult decodes exactly one result.
func DecodeResult(b []byte) (Result, error) {
	r := reader{b: b}
	var v Result
	kind := r.byte()
	replayed := kind == resultReplayed
	if replayed {
		kind = r.byte()
	}
	switch kind {
	case resultDone:
	case resultError:
		v.Err = r.error()
	case resultLease:
		v.Lease = r.lease()
		r.check(v.Lease.Token != 0, "a lease without a token")
	case resultRange:
		v.Range = lease.Range{Name: r.name(), First: r.token(), Last: r.token(), Replayed: r.bool()}
		r.check(v.Range.Last != 0, "a range without values")
	case resultQueued:
		v.Queued, v.Position = true, r.int()
	case resultSession:
		v.Session = r.session()
		r.check(v.Session.ID != (lease.SessionID{}), "a session without an id")
	case resultToken:
		v.Token = r.token()
		r.check(v.Token != 0, "no token")
	case resultSequence:
		v.Sequence, v.Created = r.sequence(), r.bool()
		r.check(v.Sequence.Name != "", "a sequence without a name")
	case resultBatch:
		v.Batch = makeList[Result](r.elements(minResult))
		r.check(len(v.Batch) > 0, "an empty batch")
		for i := range v.Batch {
			body := r.take(r.count(unlimited))
			if r.err != nil {
				break
			}
			// Reject a batch inside a batch before decoding it, so that malformed input cannot cause deep recursion.
			if bytes.HasPrefix(bytes.TrimPrefix(body, []byte{resultReplayed}), []byte{resultBatch}) {
				r.fail("a batch in a batch")
				break
			}
			one, err := DecodeResult(body)
			if err != nil {
				r.fail("result %d of a batch: %w", i, err)
				break
			}
			v.Batch[i] = one
		}
	default:
		r.check(false, "result kind %d: %w", kind, ErrUnknown)
	}
	if err := r.finish(); err != nil {
		return Result{}, fmt.Errorf("malformed result: %w", err)
	}
	if v.Err != nil {
		v.Err.Replayed = replayed
	} else {
		v.Replayed = replayed
	}
	return v, nil
}
