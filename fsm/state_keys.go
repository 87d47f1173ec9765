package fsm

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// setKey stores an idempotency key, and adds it to its owner's usage.
func (s *State) setKey(k *keyRecord) {
	s.keys.set(k)
	s.usage.charge(k.owner, k.usage())
}

// isFinal reports whether a result is stored under its idempotency key. An error is not stored if a retry might not get
// it again.
func isFinal(r Result) bool {
	if r.Err == nil {
		return true
	}
	switch r.Err.Code {
	case lease.CodeBadRequest, lease.CodeUnauthenticated, lease.CodeForbidden, lease.CodeTooBusy,
		lease.CodeTokensExhausted, lease.CodeSequenceExhausted:
		return false
	}
	return true
}

// storeResult stores r as the result for retries with the idempotency key k, and starts the key's retention period.
func (s *State) storeResult(k *keyRecord, r Result) {
	k.arrival, k.token, k.expires = 0, 0, s.now+keyRetention
	k.result = storedResult(r, s.level)
}

// refundKey returns the idempotency key of a lease or waiter, if it has one. It subtracts the idempotency key from the
// usage of the API key that owns it, so the caller must then call setKey or remove it.
func (s *State) refundKey(a *acquisition) (k keyRecord, ok bool) {
	if a.key == "" {
		return k, false
	}
	if k, ok = s.keys.get(a.owner, a.key); ok {
		s.usage.refund(k.owner, k.usage())
	}
	return k, ok
}

// grantKey makes a granted waiter's idempotency key refer to its new lease.
func (s *State) grantKey(h *liveLease) {
	if k, ok := s.refundKey(&h.acquisition); ok {
		k.arrival, k.token = 0, h.token
		s.setKey(&k)
	}
}

// settleKey stores the result of a wait that ended without a grant.
func (s *State) settleKey(a *acquisition, r Result) {
	if k, ok := s.refundKey(a); ok {
		s.storeResult(&k, r)
		s.setKey(&k)
	}
}

// expireKey starts the retention period of an ended lease's idempotency key, after which the key is dropped.
func (s *State) expireKey(a *acquisition) {
	if k, ok := s.refundKey(a); ok {
		k.expires = s.now + keyRetention
		s.setKey(&k)
	}
}

// forgetKey removes the idempotency key of a waiter, so that a retry runs as a new request.
func (s *State) forgetKey(a *acquisition) {
	if k, ok := s.refundKey(a); ok {
		s.keys.remove(&k)
	}
}

// refreshResult prepares a stored result for a retry, and marks it as replayed. It brings the result's lease, session
// or remaining times up to date. ago is the time since the result was stored.
func (s *State) refreshResult(r Result, ago time.Duration) Result {
	switch {
	case r.Err != nil:
		r.Err.Replayed = true
		if r.Err.Code != lease.CodeLeaseHeld {
			break
		}
		r.Err.Remaining = s.remainingNow(r.Err.CurrentToken, r.Err.Remaining, ago)
		r.Err.RetryAfter = retryHeld(r.Err.Remaining)
		for i := range r.Err.BlockedBy {
			b := &r.Err.BlockedBy[i]
			b.Remaining = s.remainingNow(b.CurrentToken, b.Remaining, ago)
		}
	case r.Lease.Token != 0:
		return s.replayGrant(r.Lease.Token, r.Lease.Resource)
	case r.Session.ID != (lease.SessionID{}):
		sess, ok := s.sessions.Get(r.Session.ID.String())
		if !ok {
			return Result{Err: sessionLost(lease.ReasonForgotten)}
		}
		r.Session = s.describeSession(sess)
		r.Session.Replayed = true
	case r.Range.Last != 0:
		r.Range.Replayed = true
	default:
		r.Replayed = true
	}
	return r
}

// remainingNow updates the remaining time in a stored lease-held error, for a replay. If the error names a token, the
// result is the time left of that token's lease, or 0 if it has ended. Otherwise it is then - ago: the remaining time
// when the error was stored, minus the time since.
func (s *State) remainingNow(token lease.Token, then, ago time.Duration) time.Duration {
	if h, ok := s.leases.get(token); ok {
		return s.remaining(&h)
	}
	if token != 0 {
		return 0
	}
	return max(then-ago, 0)
}

// replayGrant returns the lease of an earlier grant, or how it ended.
func (s *State) replayGrant(token lease.Token, resource string) Result {
	if h, ok := s.leases.get(token); ok {
		return s.grantResult(&h, true)
	}
	if past, ok := s.history.get(token); ok {
		return Result{Err: s.lostError(past.resources[0], &past)}
	}
	_, err := s.leaseFor(resource, token, lease.Caller{Operate: true})
	return Result{Err: err}
}
