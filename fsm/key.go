package fsm

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// keyRetention is how long a key is kept after its request was answered, or after the
// waiter or the lease that it has made has gone; ms of authority time.
const keyRetention = 60_000

// keyRecord is the request of an Idempotency-Key. At most one of arrival and token is
// set; with neither the answer is in result.
type keyRecord struct {
	owner   string // the API key's name, which scopes the text
	text    string
	payload [16]byte
	expires int64 // authority time, ms; 0 while the waiter or the lease lives
	arrival uint64
	token   lease.Token
	result  string // see storedResult
}

// run applies a command, if the feature level has it.
func (s *State) run(c Command, level int) Result {
	if err := RequireLevel(s.level, level); err != nil {
		return Result{Err: err}
	}
	return c.apply(s)
}

// execute runs a command, or replays the result that is stored under its idempotency key.
func (s *State) execute(c Command) Result {
	t := c.traits()
	key, caller := t.key, t.caller
	if a, ok := c.(Acquire); ok {
		if err := a.check(s); err != nil {
			return Result{Err: err}
		}
	}
	if key.Text == "" {
		return s.run(c, t.level)
	}
	if k, ok := s.keys.get(caller.Name, key.Text); ok {
		if k.payload != key.Payload {
			return Result{Err: refuse(lease.CodeIdempotencyMismatch, "the idempotency key was used for a different request")}
		}
		return s.replay(&k, c)
	}
	full := s.checkKeyLimits(caller.Name)
	if full != nil && (s.level < LevelTenants || t.effect != addsNothing) {
		return Result{Err: full}
	}
	r := s.run(c, t.level)
	// Without room, only a removal is stored. A failure, or a batch of renewals and releases, can run again.
	if !isFinal(r) || full != nil && (r.Err != nil || r.Batch != nil) {
		return r
	}
	k := &keyRecord{owner: caller.Name, text: key.Text, payload: key.Payload}
	_, acquired := c.(Acquire)
	switch {
	case r.Queued:
		k.arrival = s.arrivals
	case acquired && r.Err == nil:
		k.token = r.Lease.Token
	default:
		s.storeResult(k, r)
	}
	s.setKey(k)
	return r
}

// setKey stores k and charges its owner.
func (s *State) setKey(k *keyRecord) {
	s.keys.set(k)
	s.usage.charge(k.owner, k.usage())
}

// isFinal says whether a result is a key's answer for as long as the key lives.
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

// storeResult makes r the response of k, and starts its expiry.
func (s *State) storeResult(k *keyRecord, r Result) {
	k.arrival, k.token, k.expires = 0, 0, s.now+keyRetention
	k.result = storedResult(r, s.level)
}

// refundKey returns the key of a lease or waiter, if it has one. The caller must store it again or remove it.
func (s *State) refundKey(a *acquisition) (k keyRecord, ok bool) {
	if a.key == "" {
		return k, false
	}
	if k, ok = s.keys.get(a.owner, a.key); ok {
		s.usage.refund(k.owner, k.usage())
	}
	return k, ok
}

// grantKey moves the key of a waiter to its new lease.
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

// expireKey starts the expiry of an ended lease's key.
func (s *State) expireKey(a *acquisition) {
	if k, ok := s.refundKey(a); ok {
		k.expires = s.now + keyRetention
		s.setKey(&k)
	}
}

// forgetKey removes the key of a waiter, so that a retry runs again.
func (s *State) forgetKey(a *acquisition) {
	if k, ok := s.refundKey(a); ok {
		s.keys.remove(&k)
	}
}

// replay answers a repeat.
func (s *State) replay(k *keyRecord, c Command) Result {
	again, acquires := c.(Acquire)
	switch {
	case k.arrival != 0 && acquires:
		w, _ := s.waiters.Get(k.arrival)
		return s.takeOver(w, again)
	case k.token != 0 && acquires:
		h, ok := s.leases.get(k.token)
		if !ok {
			return s.replayGrant(k.token, again.Resources[0])
		}
		if h.request == again.Request {
			return s.grantResult(&h, false)
		}
		s.reassign(&h, again.Request, again.Node)
		return s.grantResult(&h, true)
	}
	r, err := decodeStoredResult(k.result, s.level, c)
	if err != nil {
		return Result{Err: refuse(lease.CodeIdempotencyMismatch, "the idempotency key was used for a different request")}
	}
	ago := millis(s.now - (k.expires - keyRetention))
	for i := range r.Batch {
		r.Batch[i] = s.refreshResult(r.Batch[i], ago)
	}
	return s.refreshResult(r, ago)
}

// refreshResult brings an answer up to date that was given some time ago.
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

// remainingNow is what is left of the time that a resource could not be had for, some time ago: by
// the lease with a token, or by a delay.
func (s *State) remainingNow(token lease.Token, then, ago time.Duration) time.Duration {
	if h, ok := s.leases.get(token); ok {
		return s.remaining(&h)
	}
	if token != 0 {
		return 0
	}
	return max(then-ago, 0)
}

// replayGrant is the lease of a grant that was told before, or how it was lost.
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
