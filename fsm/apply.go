package fsm

import (
	"fmt"

	"github.com/highwater/highwater/lease"
)

// Outcome is the effect of one log entry.
type Outcome struct {
	// Void reports that the entry had no effect, because Raft stored it in a different term than the one in which its
	// leader chose its time. Not even the time has changed, and Results is empty.
	Void bool
	// Term is the Raft term in which the entry was stored.
	Term uint64
	// Now is the authority time after the entry, in milliseconds.
	Now int64
	// Results has one element for each command, in order.
	Results []Result
	// Settled lists the waits that the entry ended, in order. Each node looks here for the waits of its own clients.
	Settled []Settled
	// Happened counts the entry's events by type. It is nil if there are none.
	Happened map[lease.EventType]int
}

// Apply executes the committed log entry with the given index, Raft term and data. After an error the node must stop.
// The state is then unchanged, because an entry is decoded completely before it is applied.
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
	if c, ok := c.(resumable); ok {
		if err := c.check(s); err != nil {
			return Result{Err: err}
		}
	}
	if key.Text == "" {
		return s.run(c, t.level)
	}
	if k, ok := s.keys.get(caller.Name, key.Text); ok {
		if k.payload != key.Payload {
			return Result{Err: keyMismatch()}
		}
		return s.replay(&k, c)
	}
	full := s.checkKeyLimits(caller.Name)
	if full != nil && (s.level < LevelTenants || t.effect != addsNothing) {
		return Result{Err: full}
	}
	r := s.run(c, t.level)
	// Do not store the result under the idempotency key in two cases:
	//
	//   - The result is a temporary error, which a retry might not get.
	//   - The caller has no room for another idempotency key (full), and a retry can safely run the command again. That
	//     holds for a failed command, and for a batch. A batch has only renewals and releases here, because a caller
	//     without room may only renew or remove state.
	if !isFinal(r) || full != nil && (r.Err != nil || r.Batch != nil) {
		return r
	}
	k := &keyRecord{owner: caller.Name, text: key.Text, payload: key.Payload}
	switch {
	case r.Queued:
		k.arrival = s.arrivals
	case r.Lease.Token != 0:
		k.token = r.Lease.Token
	default:
		s.storeResult(k, r)
	}
	s.setKey(k)
	return r
}

// run applies a command, or refuses it if the cluster's feature level is below level.
func (s *State) run(c Command, level int) Result {
	if err := RequireLevel(s.level, level); err != nil {
		return Result{Err: err}
	}
	return c.apply(s)
}

// replay returns the result of a retry with the idempotency key k.
func (s *State) replay(k *keyRecord, c Command) Result {
	if c, ok := c.(resumable); ok && (k.arrival != 0 || k.token != 0) {
		return c.resume(s, requestRef{k.arrival, k.token})
	}
	batch, _ := c.(Batch)
	r, err := decodeStoredResult(k.result, s.level, len(batch.Commands), batch.nameAt)
	if err != nil {
		return Result{Err: keyMismatch()}
	}
	ago := millis(s.now - (k.expires - keyRetention))
	for i := range r.Batch {
		r.Batch[i] = s.refreshResult(r.Batch[i], ago)
	}
	return s.refreshResult(r, ago)
}

func keyMismatch() *lease.Error {
	return refuse(lease.CodeIdempotencyMismatch, "the idempotency key was used for a different request")
}

// advance moves the time forward, expires everything that is past its deadline, and grants the freed resources.
//
// Nothing expires at exactly its deadline, only after it. Times are rounded down to milliseconds, so a lease that began
// late in its millisecond would otherwise expire early.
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
		h, _ := s.leases.get(e.id)
		s.endLease(&h, lease.ReasonExpired, "", "")
	}
	for e, ok := s.delayExpiries.Min(); ok && e.until < s.now; e, ok = s.delayExpiries.Min() {
		s.delayExpiries.Delete(e)
		s.delays.Delete(e.resource)
		s.markFreed(e.resource)
	}
	for e, ok := s.minHoldExpiries.Min(); ok && e.deadline < s.now; e, ok = s.minHoldExpiries.Min() {
		m, _ := s.minHolds.Get(e.id)
		s.endMinHold(m)
	}
	for e, ok := s.waitExpiries.Min(); ok && e.deadline < s.now; e, ok = s.waitExpiries.Min() {
		w, _ := s.waiters.Get(e.id)
		s.settle(w, s.expireWait(w))
	}
	if s.staged != nil && s.staged.until < s.now {
		s.staged = nil
	}
	for k, ok := s.keys.popExpired(s.now); ok; k, ok = s.keys.popExpired(s.now) {
		s.usage.refund(k.owner, k.usage())
	}
	s.grantWaiters()
}
