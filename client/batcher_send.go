package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// batchKeyLife is how long a batch's idempotency key is certainly stored. Nodes keep it for 60 s.
const batchKeyLife = 55 * time.Second

// encodeOperation returns o as an element of a batch, or false if a node would reject the whole batch because of it.
func encodeOperation(o lease.Operation) ([]byte, bool) {
	element := wire.FromOperation(o)
	// Validate the metadata by parsing it as a node would. The caller has already validated every other field.
	if element.Metadata != nil {
		body, err := encode("metadata", wire.FromAcquire(*o.Acquire))
		if err != nil {
			return nil, false
		}
		parsed, err := wire.ReadAcquire(body, false)
		if err != nil || parsed.Metadata == nil {
			return nil, false
		}
		element.Metadata = parsed.Metadata
	}
	return element.Append(make([]byte, 0, 128)), true
}

// combine returns the request for calls of one kind, and its operations.
func combine(calls []*call) (request, []lease.Operation) {
	r, operations := batchRequest, make([]lease.Operation, len(calls))
	r.body = append(make([]byte, 0, len(calls)*(len(calls[0].encoded)+16)), `{"operations":[`...)
	for i, one := range calls {
		if i > 0 {
			r.body = append(r.body, ',')
		}
		r.body, operations[i] = append(r.body, one.encoded...), one.operation
	}
	r.body, r.callers = append(r.body, "]}"...), calls
	switch {
	case operations[0].Acquire != nil:
		r = r.keyed(lease.Key{})
	case operations[0].Next != nil:
		r.patience = gapPatience
	default:
		r.urgent, r.renews = true, operations[0].Renew != nil
	}
	return r, operations
}

// sendCalls sends calls as one batch request, and sets their results.
//
// It returns false if the caller should instead send each call alone, with its own retries. That happens if a proxy
// blocked every attempt, or if the batch's only attempt was not applied. After an attempt that was not applied,
// sendCalls nevertheless retries the batch in two cases:
//
//   - The calls are renewals or releases, and the cluster is unavailable or overloaded.
//   - A proxy has asked for a pause with Retry-After.
//
// Once an attempt may have been applied, the calls always stay together, because the retry must be the same batch with
// the same idempotency key.
func (c *Client) sendCalls(ctx context.Context, calls []*call) bool {
	r, operations := combine(calls)
	began := c.clock.now()
	var attempts atomic.Int64
	var firstBlocked atomic.Bool
	got, err := retry(ctx, c, r, func(ctx context.Context, to *route) (timed[[]lease.OperationResult], *failure) {
		first := attempts.Add(1) == 1
		sent := c.clock.now()
		results, failed := attempt(ctx, c, to, r, decodeResults(operations))
		switch {
		case failed == nil || failed.outcome == unknown:
		case failed.blocked && (first || firstBlocked.Load()):
			firstBlocked.Store(true)
			failed.outcome = rejected
		case attempts.Load() == 1 && !r.urgent && (failed.fromNode || failed.err.RetryAfter == 0):
			// The batch's only attempt was not applied, so stop and send each call alone. A retry of the whole batch would
			// also acquire leases for callers who have since given up.
			failed.outcome = rejected
		case failed.outcome == decided:
			// A refusal of the whole batch does not show what earlier attempts did, so do not treat it as their outcome. An
			// idempotency-key mismatch, for example, only means that the API key's permissions changed between attempts.
			failed.outcome = rejected
		}
		return timed[[]lease.OperationResult]{results, sent}, failed
	})
	retried := attempts.Load() > 1
	if failed, ok := errors.AsType[*lease.Error](err); ok {
		for _, one := range calls {
			one.err = new(*failed)
			if errors.Is(err, ErrClosed) {
				one.err = withClosed(one.err)
			}
		}
		overloaded := r.urgent && failed.RetryAfter > 0
		return (retried || overloaded) && !firstBlocked.Load() || failed.Code == lease.CodeOutcomeUnknown
	}
	for i, one := range calls {
		switch refusal := got.value[i].Err; {
		case refusal == nil && one.operation.Acquire != nil && one.abandoned.Load():
			go c.discard(got.value[i].Lease) // the caller has stopped waiting, so release its lease
		case refusal == nil:
			one.value, one.sent = &got.value[i], got.sent
		case retried && !provesNotApplied(refusal, r, -c.clock.until(began)):
			one.err = outcomeUnknown(refusal)
		default:
			one.err = refusal
		}
	}
	return true
}

// provesNotApplied reports whether a refusal of one operation, in a retry of batch r, proves that no earlier attempt
// applied that operation. age is the time since the batch's first attempt.
func provesNotApplied(refusal *lease.Error, r request, age time.Duration) bool {
	if r.key == "" {
		return decidedByState[refusal.Code]
	}
	// While a node remembers the idempotency key, a retry gets the first attempt's result, so a refusal is final.
	// Forbidden is the exception, because a node checks permissions before it looks the idempotency key up.
	return refusal.Code != lease.CodeForbidden && age < batchKeyLife
}
