package client

import (
	"context"
	"errors"
	"time"

	"github.com/highwater/highwater/lease"
)

// withdrawTimeout limits how long the client tries to undo an acquire whose caller has left.
const withdrawTimeout = 3 * time.Second

// withdraw undoes an acquire that may have been applied. It repeats the acquire with the same idempotency key and no
// wait. If the acquire is queued, that removes it from the queue. If it was granted, the response has the lease, which
// withdraw releases. The result is the acquire's final error, which is outcome-unknown if the withdrawal failed.
func (c *Client) withdraw(ctx context.Context, r lease.AcquireRequest) error {
	r.Wait = 0
	got, err := c.sendAcquire(ctx, r, nil, true)
	return c.releaseWithdrawn(ctx, got.value, err)
}

// withdrawBatched undoes an acquire that was sent in a batch, and returns the acquire's final error. The acquire cannot
// be repeated without its batch, so withdrawBatched awaits the batch's result, and releases the lease if it was
// granted.
func (c *Client) withdrawBatched(ctx context.Context, q *batcher, b *batch, one *call) error {
	defer q.leave(b, one)
	select {
	case <-b.done:
	case <-ctx.Done():
		return batchRequest.inDoubt("no response").err
	}
	if b.split {
		return notApplied("the request was cancelled").err
	}
	got, err := one.result()
	return c.releaseWithdrawn(ctx, got.value.Lease, err)
}

// releaseWithdrawn releases the grant of a withdrawn acquire, unless the acquire failed with err. It returns the
// acquire's final error.
func (c *Client) releaseWithdrawn(ctx context.Context, l lease.Lease, err error) error {
	if err == nil {
		err = c.Release(ctx, lease.ReleaseRequest{Resource: l.Resource, Token: l.Token})
	}
	if err == nil {
		return &lease.Error{
			Code: lease.CodeLeaseLost, Reason: lease.ReasonReleased, Detail: "released because the acquire was cancelled",
		}
	}
	if refusal, ok := errors.AsType[*lease.Error](err); ok && decidedByState[refusal.Code] {
		return refusal
	}
	return &lease.Error{
		Code: lease.CodeOutcomeUnknown, Applied: lease.AppliedUnknown, Detail: "cannot withdraw the acquire: " + err.Error(),
	}
}

// withdrawByDeadline runs withdraw to undo a non-waiting acquire whose ctx has ended, and returns the acquire's final
// error. It blocks only until the deadline of ctx, because the caller may have no time to spare. After that, withdraw
// continues in the background.
func withdrawByDeadline(ctx context.Context, withdraw func(context.Context) error) error {
	done := make(chan error, 1)
	go func() {
		cleanup, cancel := context.WithTimeout(forCleanup(ctx), withdrawTimeout)
		defer cancel()
		done <- withdraw(cleanup)
	}()
	select {
	case err := <-done:
		return withContext(ctx, err)
	case <-time.After(timeLeft(ctx)):
		return withContext(ctx, &lease.Error{
			Code: lease.CodeOutcomeUnknown, Applied: lease.AppliedUnknown,
			Detail: "no response in time; the acquire is being withdrawn",
		})
	}
}

// discard releases a lease that no caller will receive. If that fails, the lease expires.
func (c *Client) discard(l lease.Lease) {
	ctx, cancel := context.WithTimeout(forCleanup(context.Background()), withdrawTimeout)
	defer cancel()
	_ = c.Release(ctx, lease.ReleaseRequest{Resource: l.Resource, Token: l.Token})
}
