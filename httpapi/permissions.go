package httpapi

import (
	"fmt"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/lease"
)

// permission returns a forbidden error unless the request's API key may execute the request.
//
// Permissions cover names. Only the authority knows which API key owns a lease or a session, so it checks ownership
// itself, from the request's Caller.
type permission[Req any] func(*request, Req) error

// anyKey admits every authenticated request.
func anyKey[Req any](*request, Req) error { return nil }

func mayAdminister[Req any](q *request, _ Req) error { return q.require(auth.Admin, "*") }

// orAdminister extends a permission, so that it also admits any API key with the admin permission.
func orAdminister[Req any](may permission[Req]) permission[Req] {
	return func(q *request, r Req) error {
		if q.administers() {
			return nil
		}
		return may(q, r)
	}
}

func (q *request) administers() bool { return q.key.May(auth.Admin, "*") }

// mayRead, mayHold, mayAllocate and mayOperate check a permission for the name in the request's path.

func mayRead[Req any](q *request, _ Req) error { return q.require(auth.Read, q.pathParameter()) }
func mayHold[Req any](q *request, _ Req) error { return q.requireHolder(q.pathParameter()) }
func mayAllocate[Req any](q *request, _ Req) error {
	return q.require(auth.Sequence, q.pathParameter())
}
func mayOperate[Req any](q *request, _ Req) error { return q.require(auth.Operate, q.pathParameter()) }

// mayReadPrefix requires the read permission for every name that begins with the prefix parameter.
func mayReadPrefix[Req any](q *request, _ Req) error {
	if prefix := q.query.Get("prefix"); !q.key.MayAll(auth.Read, prefix) {
		return q.forbidden(fmt.Sprintf("read permission for the whole prefix %q", prefix))
	}
	return nil
}

// mayReadQueue requires the read permission for the name, or for all slots of a pool with that name.
func mayReadQueue(q *request, name string) error {
	if q.key.MayAll(auth.Read, name+"/") {
		return nil
	}
	return q.require(auth.Read, name)
}

// mayAcquire requires the lease permission for every resource that could be granted. For a pool those are its slots,
// and not its name.
func mayAcquire(q *request, r lease.AcquireRequest) error {
	if r.Limit == 0 {
		if err := q.require(auth.Lease, r.Resource); err != nil {
			return err
		}
		return q.require(auth.Lease, r.With...)
	}
	if q.key.MayAll(auth.Lease, r.Resource+"/") {
		return nil
	}
	for slot := range r.Limit {
		if !q.key.May(auth.Lease, lease.SlotName(r.Resource, slot)) {
			return q.forbidden("permission lease:" + r.Resource + "/")
		}
	}
	return nil
}

// mayAny requires the permission for at least one name.
func mayAny[Req any](verb auth.Verb) permission[Req] {
	return func(q *request, _ Req) error {
		if !q.key.MayAny(verb) {
			return q.forbidden(string(verb) + " permission")
		}
		return nil
	}
}

// require checks a permission for each name. The name "*" stands for all names.
func (q *request) require(verb auth.Verb, names ...string) error {
	for _, name := range names {
		if !q.key.May(verb, name) {
			return q.forbidden(fmt.Sprintf("permission %s:%s", verb, name))
		}
	}
	return nil
}

// requireHolder checks the permission to renew or release a lease, which holders and operators have.
func (q *request) requireHolder(resource string) error {
	if q.key.May(auth.Operate, resource) {
		return nil
	}
	return q.require(auth.Lease, resource)
}

func (q *request) forbidden(missing string) error {
	return &lease.Error{Code: lease.CodeForbidden, Detail: "the API key " + q.key.Name + " lacks " + missing}
}

// redact removes a lease's session ID unless the API key may use that session.
func (q *request) redact(l lease.Lease) lease.Lease {
	if !q.key.Caller().Owns(l.Owner) {
		l.Session = lease.SessionID{}
	}
	return l
}
