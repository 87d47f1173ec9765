package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/limit"
	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// enqueue puts a new waiter at the end of its resources' queues, unless a limit refuses it.
func (s *State) enqueue(w *waiter, wait int64, quota lease.Quota) Result {
	over := s.checkQuota(w.owner, "waiters", s.usage.of(w.owner).Waiters+1, quota.Waiters)
	if err := cmp.Or(over, s.checkMemory(w.owner)); err != nil {
		return Result{Err: err}
	}
	if s.waiters.Len() >= s.limits.waiters {
		return Result{Err: limit.Waiters.Reached(time.Second, s.limits.waiters)}
	}
	for _, name := range w.resources {
		if n, _ := s.queueLengths.Get(w.queue(name)); n >= s.limits.queue {
			err := limit.Queue.Reached(time.Second, s.limits.queue, name)
			return Result{Err: err}
		}
	}
	s.arrivals++
	w.arrival, w.since, w.deadline = s.arrivals, s.now, s.now+wait
	if s.level >= LevelTenants {
		w.leaseQuota = quota.Leases
	}
	s.addWaiter(w)
	position := 0
	for _, name := range w.resources {
		n, _ := s.queueLengths.Get(w.queue(name))
		position = max(position, n)
		s.emit(event{kind: lease.EventQueued, resource: name, holder: w.holder})
	}
	return Result{Queued: true, Position: position}
}

// addWaiter stores w, indexes it and charges its owner.
func (s *State) addWaiter(w *waiter) {
	s.waiters.Set(w.arrival, w)
	s.usage.charge(w.owner, w.usage())
	s.waitExpiries.Set(w.expiry())
	s.requests.Set(string(w.request[:]), requestRef{arrival: w.arrival})
	for _, name := range w.resources {
		name = w.queue(name)
		s.queues.Set(queueEntry{name, w.arrival})
		n, _ := s.queueLengths.Get(name)
		s.queueLengths.Set(name, n+1)
	}
	if w.limit != 0 {
		s.poolEntries.Set(w.poolEntry())
	}
	if w.onSession() {
		s.members.Set(memberKey(w.session, memberWaiter, w.arrival), nil)
	}
}

// removeWaiter reverses addWaiter.
func (s *State) removeWaiter(w *waiter) {
	s.waiters.Delete(w.arrival)
	s.usage.refund(w.owner, w.usage())
	s.waitExpiries.Delete(w.expiry())
	s.requests.Delete(string(w.request[:]))
	for _, name := range w.resources {
		name = w.queue(name)
		s.queues.Delete(queueEntry{name, w.arrival})
		if n, _ := s.queueLengths.Get(name); n > 1 {
			s.queueLengths.Set(name, n-1)
		} else {
			s.queueLengths.Delete(name)
		}
	}
	if w.limit != 0 {
		s.poolEntries.Delete(w.poolEntry())
	}
	if w.onSession() {
		s.members.Delete(memberKey(w.session, memberWaiter, w.arrival))
	}
}

// dequeue removes a waiter without a grant. That may make the waiters behind it grantable.
func (s *State) dequeue(w *waiter, reason lease.Reason) {
	s.removeWaiter(w)
	for _, name := range w.resources {
		switch {
		case w.limit == 0:
			s.markFreed(name)
		// The waiter was for a pool. A pool's waiter normally takes a vacant slot at once, so its departure leaves no
		// slot for those behind it. The exception is while the limit on tokens per second or on leases delays grants: a
		// slot may then be vacant, and is offered to the next waiter.
		case s.stalled:
			s.markPoolFreed(name, int(w.limit))
		}
		s.emit(event{kind: lease.EventLeft, resource: name, holder: w.holder, reason: string(reason)})
	}
}

// expireWait removes a waiter whose time is up. It returns the result, which is also stored under the idempotency key.
func (s *State) expireWait(w *waiter) Result {
	s.dequeue(w, lease.ReasonExpired)
	r := Result{Err: s.waitEndedError(w)}
	s.settleKey(&w.acquisition, r)
	return r
}

// waitEndedError returns the error for a waiter that has left the queue without a grant.
func (s *State) waitEndedError(w *waiter) *lease.Error {
	err := s.blockedError(w.resources, int(w.limit))
	// If nothing blocks the resource now, it became free in the same log entry that ended the wait.
	if err == nil {
		err = refuse(lease.CodeLeaseHeld, storedtext.FreedTooLate)
		err.Reason, err.RetryAfter = lease.ReasonHeld, time.Second
	}
	err.Waited = millis(s.now - w.since)
	return err
}

// stillQueuedError reports that w is still queued, and what blocks it. The caller sets the detail.
func (s *State) stillQueuedError(w *waiter) *lease.Error {
	err := s.blockedError(w.resources, int(w.limit)) // never nil, because w itself is in the queue
	err.Reason, err.RetryAfter = lease.ReasonWaitAgain, time.Second
	err.Waited, err.Position = millis(s.now-w.since), s.positionOf(w)
	return err
}

func (s *State) settle(w *waiter, r Result) {
	s.entry.settled = append(s.entry.settled, Settled{Request: w.request, Result: r, Node: w.node})
}

// head returns the first waiter of a resource.
func (s *State) head(name string) (arrival uint64, ok bool) {
	s.queues.Ascend(queueEntry{resource: name}, func(at queueEntry) bool {
		arrival, ok = at.arrival, at.resource == name
		return false
	})
	return arrival, ok
}

// markFreed notes a resource for grantWaiters, if any request waits for it.
func (s *State) markFreed(name string) {
	at, awaited := s.awaitedSlot(name)
	if awaited {
		s.freedSlots.Set(at)
	}
	if _, queued := s.queueLengths.Get(name); queued || awaited {
		s.entry.freed = append(s.entry.freed, name)
	}
}

// grantWaiters grants freed resources to the waiters that are first in line for them, by arrival.
func (s *State) grantWaiters() {
	for len(s.entry.freed) > 0 {
		heads := make([]uint64, 0, 8) // a fixed capacity keeps the slice on the stack
		for _, name := range s.entry.freed {
			heads = s.appendHeads(heads, name)
		}
		s.entry.freed = s.entry.freed[:0]
		slices.Sort(heads)
		for heads = slices.Compact(heads); len(heads) > 0; {
			arrival := heads[0]
			heads = heads[1:]
			w, _ := s.waiters.Get(arrival)
			if w.limit != 0 {
				heads = withArrivals(heads, s.grantSlot(w))
				continue
			}
			if !s.grantable(w) {
				continue
			}
			if s.grantWaiter(w, w.resources) {
				continue
			}
			for _, name := range w.resources {
				heads = withArrivals(heads, s.appendHeads(nil, name)...)
			}
		}
	}
}

// grantSlot grants a freed slot to w, a waiter for a pool, unless another waiter is ahead of it. It returns the arrival
// number of the pool's waiter that can be granted next, or zero.
func (s *State) grantSlot(w *waiter) (next uint64) {
	pool := w.resources[0]
	next, at := s.nextInPool(pool)
	if next != w.arrival {
		return next
	}
	if s.grantWaiter(w, []string{at.name}) {
		s.freedSlots.Delete(at)
	}
	if _, taken := s.leases.tokenOf(at.name); taken {
		s.leases.cacheSlot(pool, at.number)
	}
	next, _ = s.nextInPool(pool)
	return next
}

// grantWaiter grants resources to a waiter that is first in line for them. If the limit on tokens per second or on the
// number of leases prevents that for now, the waiter stays queued. Any other error ends its wait. grantWaiter returns
// false if it has ended the wait, and the resources should go to the next waiter at once.
func (s *State) grantWaiter(w *waiter, resources []string) bool {
	if err := s.checkLeaseQuota(&w.acquisition, w.leaseQuota); err != nil {
		// The owner is over its quota. End the wait, because at the head of the queue it would block other API keys.
		s.reject(w, err)
		return false
	}
	h := liveLease{acquisition: w.acquisition, indexedByRequest: true, waited: s.now - w.since}
	h.resources = resources
	switch err := s.grant(&h, w.minHold); {
	case err == nil:
		s.removeWaiter(w)
		s.requests.Set(string(h.request[:]), requestRef{token: h.token})
		s.grantKey(&h)
		s.settle(w, s.grantResult(&h, false))
	case err.Code == lease.CodeTooBusy:
		s.stalled = true
	default: // the token counter has reached lease.MaxToken, so the wait can never succeed
		s.reject(w, err)
		// For a pool, return true although the waiter was rejected, so that the slot is not offered to the next waiter
		// in this pass. That is a quirk of released versions, which must stay because all replicas must behave alike.
		return w.limit == 0
	}
	return true
}

// reject ends a wait with an error that is not stored under its idempotency key.
func (s *State) reject(w *waiter, err *lease.Error) {
	s.dequeue(w, lease.ReasonExpired)
	s.forgetKey(&w.acquisition)
	s.settle(w, Result{Err: err})
}

// appendHeads appends the waiters that may be granted a freed resource: the first in its queue and the next of
// its pool.
func (s *State) appendHeads(heads []uint64, name string) []uint64 {
	if arrival, ok := s.head(name); ok {
		heads = append(heads, arrival)
	}
	if s.freedSlots.Len() > 0 {
		if pool, _, ok := lease.SplitSlot(name); ok {
			if arrival, _ := s.nextInPool(pool); arrival != 0 {
				heads = append(heads, arrival)
			}
		}
	}
	return heads
}

// withArrivals inserts waiters' arrival numbers into a sorted set. It skips zero, which stands for no waiter.
func withArrivals(set []uint64, arrivals ...uint64) []uint64 {
	for _, arrival := range arrivals {
		if i, found := slices.BinarySearch(set, arrival); arrival != 0 && !found {
			set = slices.Insert(set, i, arrival)
		}
	}
	return set
}

// retryStalled reconsiders the waiters whose grants were delayed by the limit on tokens per second or on the number of
// leases. It scans every queue, so it runs only once in each second of authority time and when the floor changes, not
// in every entry.
func (s *State) retryStalled() {
	if !s.stalled {
		return
	}
	s.stalled = false
	s.queueLengths.Scan(func(name string, _ int) bool {
		if pool, ok := strings.CutSuffix(name, "/"); ok {
			s.markPoolFreed(pool, s.awaitedLimit(pool))
		} else {
			s.markFreed(name)
		}
		return true
	})
}

// grantable reports whether w, which does not wait for a pool, is first in line for all its resources and they are
// vacant.
func (s *State) grantable(w *waiter) bool {
	for _, name := range w.resources {
		if first, _ := s.head(name); first != w.arrival || !s.vacant(name) {
			return false
		}
		if at, ok := s.awaitedSlot(name); ok && s.firstForSlot(at) < w.arrival {
			return false
		}
	}
	return true
}

// positionOf returns w's position, counted from 1. If w is in several queues, it returns the largest.
func (s *State) positionOf(w *waiter) int {
	position := 0
	for _, name := range w.resources {
		n := 0
		s.queues.Ascend(queueEntry{resource: w.queue(name)}, func(at queueEntry) bool {
			n++
			return at.arrival != w.arrival
		})
		position = max(position, n)
	}
	return position
}
