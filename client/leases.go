package client

import (
	"context"
	"errors"
	"iter"
	"net/http"
	"net/url"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// Renew extends a lease to at least r.TTL from now; a zero TTL means the lease's own. It never shortens a lease.
// If the lease has ended, the error is [lease.ErrLeaseLost].
func (c *Client) Renew(ctx context.Context, r lease.RenewRequest) (Grant, error) {
	return c.grant(c.renew(ctx, r, false))
}

func (c *Client) renew(ctx context.Context, r lease.RenewRequest, persistent bool) (timed[lease.Lease], error) {
	if err := r.Check(); err != nil {
		return timed[lease.Lease]{}, err
	}
	return asLease(c.submit(ctx, &c.renewals, lease.Operation{Renew: &r}, func(ctx context.Context) (result, error) {
		body, err := encode("token", &wire.Renew{Token: r.Token, TTLMS: r.TTL.Milliseconds()})
		if err != nil {
			return result{}, err
		}
		req := request{
			method: http.MethodPut, path: leasePath(r.Resource), body: body,
			persistent: persistent, urgent: true, renews: true,
		}
		return asResult(sendTimed(ctx, c, req, decodeLease(r.Resource, r.Token)))
	}))
}

// Release gives up a lease. Releasing it again succeeds. If it ended in another way, the error is
// [lease.ErrLeaseLost].
func (c *Client) Release(ctx context.Context, r lease.ReleaseRequest) error {
	if err := r.Check(); err != nil {
		return err
	}
	_, err := c.submit(ctx, &c.releases, lease.Operation{Release: &r}, func(ctx context.Context) (result, error) {
		path := leasePath(r.Resource) + "?token=" + r.Token.String()
		_, err := send(ctx, c, request{method: http.MethodDelete, path: path, urgent: true}, decodeReleased)
		return result{}, err
	})
	return err
}

// Revoke ends the lease with r.Token, or the resource's current lease if r.Token is zero. Guards accept the revoked
// token until they see a larger one. Revoke also ends the lease's minimum hold, even after the lease itself has ended.
func (c *Client) Revoke(ctx context.Context, r lease.RevokeRequest) (wire.Revoked, error) {
	if err := r.Check(); err != nil {
		return wire.Revoked{}, err
	}
	query := url.Values{"force": {"true"}}
	if r.Token != 0 {
		query.Set("token", r.Token.String())
	}
	if r.Reason != "" {
		query.Set("reason", r.Reason)
	}
	req := request{method: http.MethodDelete, path: leasePath(r.Resource) + "?" + query.Encode()}
	return send(ctx, c, req.keyed(r.Key), decode[wire.Revoked])
}

// Get returns the lease on a resource, or [lease.ErrNotHeld]. If a minimum hold or lock delay keeps the resource
// unavailable, the error's Reason and Remaining describe it.
func (c *Client) Get(ctx context.Context, resource string) (lease.Lease, error) {
	if err := lease.CheckName("resource", resource); err != nil {
		return lease.Lease{}, err
	}
	held, err := send(ctx, c, get(leasePath(resource)), decodeLease(resource, 0))
	if vacant, ok := errors.AsType[*lease.Error](err); ok {
		addTimeLeft(vacant)
	}
	return held, err
}

// List yields the leases whose names begin with prefix, in byte order. It fetches one page at a time, so the result
// is not a snapshot. An error ends the iteration.
func (c *Client) List(ctx context.Context, prefix string) iter.Seq2[lease.Lease, error] {
	return pages(ctx, c, "/v1/leases", prefix, decodeLeases)
}

// Queue returns the waiters of a resource or a pool, in order.
func (c *Client) Queue(ctx context.Context, resource string) ([]lease.Waiter, error) {
	if err := lease.CheckName("resource", resource); err != nil {
		return nil, err
	}
	queue, err := send(ctx, c, get("/v1/queues/"+escapeName(resource)), decode[wire.Queue])
	return queue.ToWaiters(), err
}

// Token returns a token's history, or [lease.ErrTokenUnknown] if it has not been issued.
func (c *Client) Token(ctx context.Context, token lease.Token) (lease.TokenInfo, error) {
	if err := lease.CheckToken("token", token); err != nil {
		return lease.TokenInfo{}, err
	}
	return send(ctx, c, get("/v1/tokens/"+token.String()), decodeToken)
}

func leasePath(name string) string { return "/v1/leases/" + escapeName(name) }
