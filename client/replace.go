package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// checkReplacing validates r.Replacing, the token of a reservation to release in one batch with the acquire. It refuses
// r.With, because an acquire in a batch takes only one resource. It refuses r.Limit, because the pool could grant
// another slot than the reserved one.
func checkReplacing(r lease.AcquireRequest) error {
	switch {
	case r.Replacing == 0:
		return nil
	case r.Limit != 0:
		return lease.BadRequest("Replacing", "cannot be combined with Limit")
	case len(r.With) > 0:
		return lease.BadRequest("Replacing", "cannot be combined with With")
	}
	return lease.CheckToken("Replacing", r.Replacing)
}

// replaceOrWait releases the reservation r.Replacing and acquires its resource, in one request. If somebody else has
// the resource, it then waits like any other acquire. The first request bypasses the client's limit on waiting
// acquires, because acquires that wait for this very reservation may have filled that limit.
func (c *Client) replaceOrWait(ctx context.Context, r lease.AcquireRequest, acquire acquirer) (timed[lease.Lease], error) {
	limit := waitLimit{time.Now(), r.Wait}
	got, err := acquire(ctx, r)
	r.Replacing, r.Wait = 0, limit.left()
	if r.Wait == 0 || !errors.Is(err, lease.ErrLeaseHeld) {
		return got, err
	}
	return c.acquireWhenAdmitted(ctx, r, acquire)
}

// explainRefusal turns a lease-held error into a bad request, if the minimum hold that blocks the resource is that of
// the reservation being replaced. To the caller, lease-held would mean that another worker has the job. It returns any
// other error unchanged.
func (c *Client) explainRefusal(ctx context.Context, resource string, reservation lease.Token, err error) error {
	refusal, ok := errors.AsType[*lease.Error](err)
	if reservation == 0 || !ok || refusal.Code != lease.CodeLeaseHeld || refusal.Reason != lease.ReasonMinHold {
		return err
	}
	// Ask which lease the minimum hold belongs to. The acquire's error omits that token, but Get's error has it.
	_, unheld := c.Get(ctx, resource)
	state, ok := errors.AsType[*lease.Error](unheld)
	if !ok || state.Code != lease.CodeNotHeld {
		return cmp.Or(unheld, err)
	}
	// Keep the lease-held error if the minimum hold has ended, or belongs to another lease than the reservation.
	if state.Reason != lease.ReasonMinHold || state.CurrentToken != reservation {
		return err
	}
	return lease.BadRequest("Replacing", "the reservation has a minimum hold, which keeps its own job out; "+
		"give the minimum hold to the job instead")
}

// sendReplacement turns req, which is the request for r, into a batch that first releases r.Replacing, and sends it. A
// batch cannot queue, so r.Wait only extends the retries during an outage.
func (c *Client) sendReplacement(ctx context.Context, r lease.AcquireRequest, req request) (timed[lease.Lease], error) {
	r.Wait = 0
	operations := []lease.Operation{
		{Release: &lease.ReleaseRequest{Resource: r.Resource, Token: r.Replacing}}, {Acquire: &r},
	}
	body, err := encode("metadata", wire.FromBatch(operations))
	if err != nil {
		return timed[lease.Lease]{}, err
	}
	req.path, req.body = batchRequest.path, body
	if req.key != "" { // derive another idempotency key, because a waiting acquire may follow with the original key
		req.key = fmt.Sprintf("%x", sha256.Sum256([]byte(req.key)))
	}
	got, err := sendTimed(ctx, c, req, decodeResults(operations))
	if err != nil {
		return timed[lease.Lease]{}, err
	}
	switch released, acquired := got.value[0], got.value[1]; {
	case acquired.Err == nil:
		return timed[lease.Lease]{acquired.Lease, got.sent}, nil
	case acquired.Err.Code == lease.CodeLeaseHeld && released.Err != nil && released.Err.Code == lease.CodeForbidden:
		return timed[lease.Lease]{}, released.Err
	default:
		return timed[lease.Lease]{}, acquired.Err
	}
}
