package fsm

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/lease"
)

// The first byte of an encoded [Answer], the result of a query that one node sends to another. Numbers are never
// reused.
const (
	answerError = 1
	// answerData is a successful result. It is followed by the leases, waiters, sequences, sessions, token, floor,
	// index and flags, in that order.
	answerData = 2
	// answerPool is answerData with each waiter's Limit after that waiter. It is used only if a request waits for a
	// pool, and exists since levelPools.
	answerPool = 3
)

// The bits of the flags field, which ends an encoded [Answer].
const (
	answerMore          = 1
	answerTokenRestored = 2 // encodes Answer.Token.Restored; exists since LevelRestored
)

// AppendAnswer appends the encoding of a query's result to dst. It omits the fields that only local queries set, and
// the field Start of each sequence.
func AppendAnswer(dst []byte, a Answer) []byte {
	w := writer(dst)
	if a.Err != nil {
		return w.byte(answerError).error(a.Err)
	}
	kind := answerKind(a.Waiters)
	w = w.byte(kind).uint(uint64(len(a.Leases)))
	for _, l := range a.Leases {
		w = w.lease(l)
	}
	w = w.uint(uint64(len(a.Waiters)))
	for _, v := range a.Waiters {
		w = w.text(v.Holder).text(v.Node).duration(v.Waited).optionalSessionID(v.Session).text(v.Owner)
		if kind == answerPool {
			w = w.int(int64(v.Limit))
		}
	}
	w = w.uint(uint64(len(a.Sequences)))
	for _, s := range a.Sequences {
		w = w.sequence(s)
	}
	w = w.uint(uint64(len(a.Sessions)))
	for _, s := range a.Sessions {
		w = w.session(s)
	}
	return w.tokenInfo(a.Token).token(a.Floor.Floor).token(a.Floor.LastToken).duration(a.Floor.Held).
		uint(a.Index).uint(bitIf(answerMore, a.More) | bitIf(answerTokenRestored, a.Token.Restored))
}

func answerKind(waiters []lease.Waiter) byte {
	if slices.ContainsFunc(waiters, func(w lease.Waiter) bool { return w.Limit != 0 }) {
		return answerPool
	}
	return answerData
}

// DecodeAnswer decodes a query's result that [AppendAnswer] has encoded. b must contain nothing else.
func DecodeAnswer(b []byte) (Answer, error) {
	r := reader{b: b}
	var a Answer
	switch kind := r.byte(); kind {
	case answerError:
		a.Err = r.error()
	case answerData, answerPool:
		a.Leases = readList(r.elements(minLease), r.lease)
		a.Waiters = makeList[lease.Waiter](r.elements(minWaiter))
		for i := range a.Waiters {
			a.Waiters[i] = lease.Waiter{
				Holder: r.string(lease.MaxHolder), Node: r.string(maxNode), Waited: r.duration(),
				Session: r.optionalSessionID(), Owner: r.string(lease.MaxCaller),
			}
			if kind == answerPool {
				a.Waiters[i].Limit = r.int()
			}
		}
		r.check(kind == answerKind(a.Waiters), "a pool's queue without limits")
		a.Sequences = readList(r.elements(minSequence), r.sequence)
		a.Sessions = readList(r.elements(minSession), r.session)
		a.Token = r.tokenInfo()
		a.Floor = lease.Floor{Floor: r.token(), LastToken: r.token(), Held: r.duration()}
		a.Index = r.uvarint()
		flags := r.upTo(answerMore | answerTokenRestored)
		a.More, a.Token.Restored = flags&answerMore != 0, flags&answerTokenRestored != 0
	default:
		r.check(false, "answer kind %d: %w", kind, ErrUnknown)
	}
	if err := r.finish(); err != nil {
		return Answer{}, fmt.Errorf("malformed answer: %w", err)
	}
	return a, nil
}
