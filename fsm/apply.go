package fsm

import (
	"fmt"

	"github.com/highwater/highwater/lease"
)

// Outcome is what one log entry did.
type Outcome struct {
	// Void: the entry was stamped for another term than it was stored under,
	// so it changed nothing, not even time. Results is empty.
	Void bool
	// Term is the Raft term that the entry was stored under.
	Term uint64
	// Now is the authority time after the entry, in milliseconds.
	Now int64
	// Results has one element for each command, in order.
	Results []Result
	// Settled are the waits that the entry has ended, in order. Every node
	// applies every entry, so the one that holds the client finds it here.
	Settled []Settled
	// Happened counts the events of the entry by their types. It is nil if there are none.
	Happened map[lease.EventType]int
}

// Apply executes one committed log entry: its index, the Raft term that it was
// stored under, and its bytes. An error means that the node must stop; the
// state is then as it was before, since an entry is understood as a whole
// before it changes anything.
func (s *State) Apply(index, term uint64, data []byte) (Outcome, error) {
	if index <= s.index {
		return Outcome{}, fmt.Errorf("log entry %d: comes after entry %d, and indexes must rise", index, s.index)
	}
	e, err := decodeEntry(data)
	if err != nil {
		return Outcome{}, fmt.Errorf("log entry %d: %w", index, err)
	}
	s.digest = rollDigest(s.digest, index, term, data)
	s.index = index

	out := Outcome{Term: term}
	switch {
	case e.kind == entryLead:
	case e.term != term:
		out.Void = true
	default:
		s.entry = entryEffects{wall: e.wall, v1: e.v1}
		s.advance(e.now)
		out.Results = makeList[Result](len(e.commands))
		for i, c := range e.commands {
			out.Results[i] = s.execute(c)
			s.grantWaiters()
		}
		out.Settled, out.Happened = s.entry.settled, s.entry.happened
		s.endEntry()
	}
	out.Now = s.now
	if s.level >= levelEffects {
		s.digestEffects(&out)
	}
	return out, nil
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

// run applies a command, if the feature level has it.
func (s *State) run(c Command, level int) Result {
	if err := RequireLevel(s.level, level); err != nil {
		return Result{Err: err}
	}
	return c.apply(s)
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

// advance moves time forward, never back, ends what has come to its end, and
// grants what that has freed.
//
// At its deadline itself a thing is live: times are whole milliseconds, rounded
// down, and what began late in its millisecond would end up to one too early.
func (s *State) advance(now int64) {
	before := s.second()
	s.now = max(s.now, now)
	if s.second() != before {
		s.retryStalled()
	}
	for e, ok := s.sessionExpiries.Min(); ok && e.deadline < s.now; e, ok = s.sessionExpiries.Min() {
		sess, _ := s.sessions.Get(e.id)
		s.endSession(sess, lease.ReasonExpired)
	}
	for e, ok := s.leases.nextExpiry(); ok && e.deadline < s.now; e, ok = s.leases.nextExpiry() {
		h, _ := s.leases.get(lease.Token(e.id))
		s.endLease(&h, lease.ReasonExpired, "", "")
	}
	for e, ok := s.delayExpiries.Min(); ok && e.until < s.now; e, ok = s.delayExpiries.Min() {
		s.delayExpiries.Delete(e)
		s.delays.Delete(e.resource)
		s.markFreed(e.resource)
	}
	for e, ok := s.minHoldExpiries.Min(); ok && e.deadline < s.now; e, ok = s.minHoldExpiries.Min() {
		m, _ := s.minHolds.Get(lease.Token(e.id))
		s.endMinHold(m)
	}
	for e, ok := s.waitExpiries.Min(); ok && e.deadline < s.now; e, ok = s.waitExpiries.Min() {
		w, _ := s.waiters.Get(e.id)
		s.expireWait(w)
	}
	if s.staged != nil && s.staged.until < s.now {
		s.staged = nil
	}
	for k, ok := s.keys.popExpired(s.now); ok; k, ok = s.keys.popExpired(s.now) {
		s.usage.refund(k.owner, k.usage())
	}
	s.grantWaiters()
}
