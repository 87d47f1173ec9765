package fsm

import (
	"bytes"
	"fmt"

	"github.com/highwater/highwater/lease"
)

// Result is the outcome of one command. If Err is nil, the fields for the command's kind are set.
type Result struct {
	Err   *lease.Error
	Lease lease.Lease // Acquire, Renew
	// Queued means that the Acquire waits at Position, counted from 1 in its longest queue, until it is Settled.
	Queued   bool
	Position int
	Range    lease.Range   // Next
	Session  lease.Session // CreateSession, RenewSession
	Token    lease.Token   // Revoke: what was revoked
	// Sequence is StartSequence's; Created is false for one that was frozen.
	Sequence lease.Sequence
	Created  bool
	Batch    []Result // Batch: one for each command
	// Replayed marks the result of an earlier request. Err, Lease, Range and Session have their own field for that.
	Replayed bool
}

// Settled is the end of a request's wait: a lease or an error. lease.ReasonWaitAgain means that a retry with the same
// idempotency key has taken over the queue position.
type Settled struct {
	Request lease.RequestID
	Result  Result
	Node    string // ID of the node that sent Request and holds the client's connection
}

// The kinds of the results, queries and answers that nodes exchange. Only results are stored, under idempotency
// keys. Numbers are never reused.
const (
	resultDone     = 1 // applied, nothing to tell
	resultError    = 2
	resultLease    = 3
	resultRange    = 4 // name, first, last, replayed
	resultQueued   = 5 // position
	resultSession  = 6
	resultToken    = 7  // token
	resultSequence = 8  // sequence, created
	resultBatch    = 9  // results, each with its length
	resultReplayed = 10 // the result: its kind, and so on

	resultCompactBatch = 11 // only stored, since LevelTenants: key_result.go

	queryGetLease      = 1 // resource
	queryListLeases    = 2 // page
	queryGetToken      = 3 // token
	queryGetSequence   = 4 // name
	queryListSequences = 5 // page
	queryGetQueue      = 6 // resource
	queryGetSession    = 7 // id
	queryListSessions  = 8 // page, caller
	queryGetFloor      = 9

	answerError = 1
	answerData  = 2 // leases, waiters, sequences, sessions, token, floor, index, more
	answerPool  = 3 // the same, with a limit after each waiter; only if one has a limit, and so since levelPools

	// The least bytes that an element of a list takes.
	minResult       = 2 // with its length
	minLease        = 13
	minWaiter       = 5
	minSequence     = 4
	minSession      = 22
	minSessionLease = 2
	minBlocker      = 4
)

// AppendResult encodes r, of which one kind of result at most is set.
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
			// The kind is looked at first: a batch in a batch is not gone into.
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

// AppendQuery encodes q, which must be of a kind that nodes ask each other.
func AppendQuery(dst []byte, q Query) []byte {
	switch w := writer(dst); q := q.(type) {
	case GetLease:
		return w.byte(queryGetLease).text(q.Resource)
	case ListLeases:
		return w.byte(queryListLeases).page(q.Page)
	case GetQueue:
		return w.byte(queryGetQueue).text(q.Resource)
	case GetToken:
		return w.byte(queryGetToken).token(q.Token)
	case GetSequence:
		return w.byte(queryGetSequence).text(q.Name)
	case ListSequences:
		return w.byte(queryListSequences).page(q.Page)
	case GetSession:
		return w.byte(queryGetSession).raw(q.ID[:])
	case ListSessions:
		return w.byte(queryListSessions).page(q.Page).caller(q.Caller, 1)
	case GetFloor:
		return w.byte(queryGetFloor)
	}
	panic(fmt.Sprintf("fsm: no query for other nodes: %T", q))
}

// DecodeQuery decodes exactly one query.
func DecodeQuery(b []byte) (Query, error) {
	r := reader{b: b}
	var q Query
	switch kind := r.byte(); kind {
	case queryGetLease:
		q = GetLease{Resource: r.name()}
	case queryListLeases:
		q = ListLeases{r.page()}
	case queryGetQueue:
		q = GetQueue{Resource: r.name()}
	case queryGetToken:
		q = GetToken{Token: r.token()}
	case queryGetSequence:
		q = GetSequence{Name: r.name()}
	case queryListSequences:
		q = ListSequences{r.page()}
	case queryGetSession:
		q = GetSession{ID: r.sessionID()}
	case queryListSessions:
		q = ListSessions{r.page(), r.caller()}
	case queryGetFloor:
		q = GetFloor{}
	default:
		r.check(false, "query kind %d: %w", kind, ErrUnknown)
	}
	if err := r.finish(); err != nil {
		return nil, fmt.Errorf("malformed query: %w", err)
	}
	return q, nil
}
