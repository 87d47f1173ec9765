package httpapi

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

var leaseRoutes = []route{
	newRoute("POST /v1/leases/{name}", mayAcquire, acquire),
	newRoute("PUT /v1/leases/{name}", mayHold, renew),
	newRoute("DELETE /v1/leases/{name}", mayHold, release).
		unless("force", newRoute("DELETE /v1/leases/{name}", mayOperate, revoke)),
	newRoute("GET /v1/leases/{name}", mayRead, getLease),
	newRoute("POST /v1/leases", mayAcquire, acquireSeveral),
	newRoute("GET /v1/leases", mayReadPrefix, listLeases),
	newRoute("GET /v1/queues/{name}", mayReadQueue, getQueue),
	newRoute("GET /v1/tokens/{token}", mayAny[lease.Token](auth.Read), getToken),
}

// maxWait caps the part of a response's write deadline that allows for an acquire's wait. It is longer than a node ever
// keeps one HTTP request waiting.
const maxWait = 2 * time.Hour

var acquire = operation[lease.AcquireRequest, lease.Lease]{
	parse: func(q *request) (lease.AcquireRequest, error) {
		body, err := wire.ReadAcquire(q.body.b, false)
		if err != nil {
			return lease.AcquireRequest{}, err
		}
		return toAcquire(q, "leases/"+q.pathParameter(), body, q.pathParameter())
	},
	call:    callAcquire,
	audit:   auditAcquire,
	respond: func(_ lease.AcquireRequest, l lease.Lease) (int, any) { return http.StatusCreated, wire.FromLease(l) },
}

var acquireSeveral = operation[lease.AcquireRequest, lease.Lease]{
	parse: func(q *request) (r lease.AcquireRequest, err error) {
		body, err := wire.ReadAcquire(q.body.b, true)
		if err != nil {
			return r, err
		}
		if len(body.Resources) == 0 {
			return r, lease.BadRequest("resources", "must be a list of 1 to %d names", lease.MaxResources)
		}
		r, err = toAcquire(q, "leases", body, body.Resources...)
		if bad, ok := err.(*lease.Error); ok && bad.Field == "resource" {
			err = lease.BadRequest("resources", "%s", bad.Detail)
		}
		return r, err
	},
	call: func(q *request, r lease.AcquireRequest) (lease.Lease, error) {
		granted, err := callAcquire(q, r)
		if held, ok := errors.AsType[*lease.Error](err); ok && held.Code == lease.CodeLeaseHeld && len(r.With) == 0 {
			// This route always reports blocked_by, but the authority omits it if only one resource was requested. Add
			// it to a copy of the error.
			e := *held
			e.BlockedBy = []lease.Blocker{
				{Resource: r.Resource, Holder: e.Holder, CurrentToken: e.CurrentToken, Remaining: e.Remaining},
			}
			err = &e
		}
		return granted, err
	},
	audit:   auditAcquire,
	respond: func(_ lease.AcquireRequest, l lease.Lease) (int, any) { return http.StatusCreated, wire.FromGrant(l) },
}

func toAcquire(q *request, path string, body wire.Acquire, resources ...string) (lease.AcquireRequest, error) {
	r, err := body.ToAcquire(resources...)
	if _, onSocket := q.w.(*socket); onSocket && err == nil && r.Wait > 0 {
		// Refuse to wait on a WebSocket. It would keep more goroutines busy for the whole wait than an HTTP request
		// does.
		err = lease.BadRequest("wait_ms", "must not be given on a socket")
	}
	if err == nil {
		body.WaitMS = 0 // omitted from the idempotency key's hash, because a retry may wait for a different time
		r.Key, err = q.idempotencyKey(path, body)
	}
	r.Caller = q.key.Caller()
	return r, err
}

// callAcquire executes an acquire. It ends the wait if the request's API key is revoked.
func callAcquire(q *request, r lease.AcquireRequest) (lease.Lease, error) {
	ctx, begun := q.Context(), time.Now()
	if r.Wait > 0 {
		q.releaseMemory()
		if err := q.api.limits.Park(); err != nil {
			return lease.Lease{}, err
		}
		defer q.api.limits.Unpark()
		deadline := begun.Add(min(r.Wait, maxWait) + writeTimeout)
		if err := http.NewResponseController(q.w).SetWriteDeadline(deadline); err != nil {
			return lease.Lease{}, err
		}
		waitCtx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(q.key.Revoked(), cancel)()
		ctx = waitCtx
	}
	granted, err := q.api.authority.Acquire(ctx, r)
	// Record the latency only if the request did not queue: time in a queue is not the cluster's latency.
	if r.Wait == 0 || err == nil && granted.Waited == 0 {
		q.api.traffic.observe(begun, time.Now())
	} else if err != nil && q.key.Revoked().Err() != nil {
		err = errRevoked
	}
	return granted, err
}

func auditAcquire(q *request, r lease.AcquireRequest, granted lease.Lease, err error) {
	c := Change{
		Action: "acquire", Resources: r.Resources(), Token: granted.Token, Holder: r.Holder,
		Session: sessionText(r.Session), Replayed: granted.Replayed,
	}
	if r.Limit > 0 {
		c.Detail = "limit " + strconv.Itoa(r.Limit)
		if err == nil { // after a grant, the audit line names the slot instead of the pool
			c.Resources[0] = granted.Resource
		}
	}
	q.audit(c, err)
}

var renew = operation[lease.RenewRequest, lease.Lease]{
	parse: func(q *request) (r lease.RenewRequest, err error) {
		body, err := wire.ReadRenew(q.body.b)
		if err != nil {
			return r, err
		}
		r = lease.RenewRequest{
			Resource: q.pathParameter(), Token: body.Token, TTL: milliseconds(body.TTLMS), Caller: q.key.Caller(),
		}
		return r, r.Check()
	},
	call: func(q *request, r lease.RenewRequest) (lease.Lease, error) {
		renewed, err := q.api.authority.Renew(q.Context(), r)
		return q.redact(renewed), err
	},
	audit: func(q *request, r lease.RenewRequest, renewed lease.Lease, err error) {
		q.auditRenewal(Change{Action: "renew", Resources: []string{r.Resource}, Token: r.Token}, renewed.Owner, err)
	},
	respond: func(_ lease.RenewRequest, l lease.Lease) (int, any) { return http.StatusOK, wire.FromLease(l) },
}

func milliseconds(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

var release = operation[lease.ReleaseRequest, wire.Released]{
	query: []string{"token", "force", "reason"},
	parse: func(q *request) (r lease.ReleaseRequest, err error) {
		if q.query.Has("force") && q.query.Get("force") != "false" {
			return r, lease.BadRequest("force", "must be true or false")
		}
		r = lease.ReleaseRequest{Resource: q.pathParameter(), Caller: q.key.Caller()}
		if r.Token, err = lease.ParseToken("token", q.query.Get("token")); err != nil {
			return r, err
		}
		if q.query.Has("reason") {
			return r, lease.BadRequest("reason", "requires force=true")
		}
		return r, r.Check()
	},
	call: func(q *request, r lease.ReleaseRequest) (wire.Released, error) {
		return wire.Released{Released: true}, q.api.authority.Release(q.Context(), r)
	},
	audit: func(q *request, r lease.ReleaseRequest, res wire.Released, err error) {
		q.audit(Change{Action: "release", Resources: []string{r.Resource}, Token: r.Token, Replayed: res.Replayed}, err)
	},
	respond: func(lease.ReleaseRequest, wire.Released) (int, any) {
		return http.StatusOK, wire.Released{Released: true} // a constant, because returning the result would allocate
	},
}

// revoke is DELETE /v1/leases/{name} with force=true. It lists no query parameters, because it shares its route with
// release, which lists them for both.
var revoke = operation[lease.RevokeRequest, wire.Revoked]{
	parse: func(q *request) (r lease.RevokeRequest, err error) {
		r = lease.RevokeRequest{Resource: q.pathParameter(), Reason: q.query.Get("reason"), Caller: q.key.Caller()}
		if q.query.Has("token") {
			if r.Token, err = lease.ParseToken("token", q.query.Get("token")); err != nil {
				return r, err
			}
		}
		if r.Key, err = q.idempotencyKey("leases/"+r.Resource, nil); err != nil {
			return r, err
		}
		return r, r.Check()
	},
	call: func(q *request, r lease.RevokeRequest) (wire.Revoked, error) {
		token, replayed, err := q.api.authority.Revoke(q.Context(), r)
		revoked := wire.FromRevoked(r.Resource, token)
		revoked.Replayed = replayed
		return revoked, err
	},
	audit: func(q *request, r lease.RevokeRequest, res wire.Revoked, err error) {
		q.audit(Change{
			Action: "revoke", Resources: []string{r.Resource}, Token: max(res.Token, r.Token), Detail: r.Reason,
			Replayed: res.Replayed,
		}, err)
	},
}

var getLease = operation[string, wire.Lease]{
	query: readQuery,
	parse: parseName("resource"),
	call: func(q *request, resource string) (wire.Lease, error) {
		held, age, err := q.api.authority.GetLease(q.Context(), resource, q.stale)
		setAge(q.w, q.stale, age)
		return wire.FromLease(q.redact(held)), err
	},
}

var listLeases = operation[lease.Page, wire.Leases]{
	query: pageQuery,
	parse: parsePage,
	call: func(q *request, p lease.Page) (wire.Leases, error) {
		leases, more, age, err := q.api.authority.ListLeases(q.Context(), p, q.stale)
		setAge(q.w, q.stale, age)
		for i := range leases {
			leases[i] = q.redact(leases[i])
		}
		return wire.FromLeases(leases, nextPage(leases, more, func(l lease.Lease) string { return l.Resource })), err
	},
}

var getQueue = operation[string, wire.Queue]{
	query: readQuery,
	parse: parseName("resource"),
	call: func(q *request, name string) (wire.Queue, error) {
		waiters, age, err := q.api.authority.GetQueue(q.Context(), name, q.stale)
		setAge(q.w, q.stale, age)
		// The API key may read only the slots of the pool with this name. Hide the waiters for a plain resource with
		// the same name.
		if !q.key.May(auth.Read, name) {
			waiters = slices.DeleteFunc(waiters, func(w lease.Waiter) bool { return w.Limit == 0 })
		}
		for i, w := range waiters {
			if !q.key.Caller().Owns(w.Owner) {
				waiters[i].Session = lease.SessionID{}
			}
		}
		return wire.FromWaiters(waiters), err
	},
}

// getToken shows only the resources that the API key may read, and is forbidden if that leaves none. Whether a token
// was issued is no secret.
var getToken = operation[lease.Token, wire.Token]{
	query: readQuery,
	parse: func(q *request) (lease.Token, error) { return lease.ParseToken("token", q.pathParameter()) },
	call: func(q *request, t lease.Token) (wire.Token, error) {
		info, age, err := q.api.authority.GetToken(q.Context(), t, q.stale)
		setAge(q.w, q.stale, age)
		granted := len(info.Resources)
		// granted is 0 if the cluster has dropped the token's history. In that case, skip the minimum hold, and skip
		// the refusal below, so that every API key may read the token.
		if granted > 0 {
			info.MinHoldRemaining = q.minHoldOf(t)
		}
		info.Resources = slices.DeleteFunc(info.Resources, func(r string) bool { return !q.key.May(auth.Read, r) })
		if granted > 0 && len(info.Resources) == 0 {
			err = q.forbidden("read permission for the token's resources")
		}
		return wire.FromToken(info), err
	},
}
