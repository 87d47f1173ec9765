package kube

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// term is one period of this replica's leadership. Its lease is renewed only by the elector's calls, and not in the
// background. So, like a Kubernetes Lease, it expires if the elector is stuck or failing.
type term struct {
	lease.Lease
	ctx context.Context // carries the token, and ends with the leadership
	end context.CancelCauseFunc

	// firstDeadline returns the lease's deadline as it was before the elector's first renewal. It is a function,
	// because the deadline must move earlier after a system suspend, during which Go's monotonic clock stops.
	firstDeadline func() time.Time
	extension     atomic.Int64 // the duration that renewals have added to firstDeadline
}

// startTerm stops the background renewal of held, and returns a term for its lease, which the elector renews from then
// on.
func startTerm(held *client.Held) *term {
	held.Detach()
	ctx, end := context.WithCancelCause(context.Background())
	t := &term{Lease: held.Lease(), end: end, firstDeadline: held.Deadline}
	t.ctx = fence.WithToken(ctx, fence.FromLease(t.Lease))
	go func() {
		for t.err() == nil {
			// Poll for the end of the term. A timer for the deadline would fire late after a system suspend.
			time.Sleep(100 * time.Millisecond)
		}
	}()
	return t
}

func (t *term) extend(deadline time.Time) { t.extension.Store(int64(deadline.Sub(t.firstDeadline()))) }

// err returns why this period of leadership has ended, or nil. It reads the clock, so it is correct even just after the
// process has stalled. It ends the leadership an eighth of the TTL before the lease's deadline, to allow for clock
// drift, and for the work to stop.
func (t *term) err() error {
	if time.Until(t.firstDeadline().Add(time.Duration(t.extension.Load()))) <= t.TTL/8 {
		t.end(&lease.Error{Code: lease.CodeLeaseLost, Detail: "not renewed before its deadline"})
	}
	if t.ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrNotLeader, context.Cause(t.ctx))
	}
	return nil
}
