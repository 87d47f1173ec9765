package fsm

import (
	"cmp"

	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// The state stores no object for a pool itself. A pool's slots are ordinary resources, and its waiters share one queue.
// A waiter with limit N is in line for slots 0 to N-1, and takes the lowest vacant slot for which no other waiter
// arrived earlier.

// awaitedLimit returns the highest limit of a pool's waiters, or zero.
func (s *State) awaitedLimit(pool string) (limit int) {
	s.poolEntries.Descend(poolEntry{pool: pool, limit: lease.MaxLimit + 1}, func(at poolEntry) bool {
		if at.pool == pool {
			limit = at.limit
		}
		return false
	})
	return limit
}

// awaitedSlot reports whether a resource is a slot that a waiter of its pool could take.
func (s *State) awaitedSlot(name string) (slot, bool) {
	if s.poolEntries.Len() == 0 {
		return slot{}, false
	}
	pool, number, ok := lease.SplitSlot(name)
	return slot{pool, number, name}, ok && number < s.awaitedLimit(pool)
}

// firstForSlot returns the earliest waiter of the pool whose limit includes a slot, or zero.
func (s *State) firstForSlot(at slot) (first uint64) {
	for limit, more := at.number+1, true; more; {
		more = false
		s.poolEntries.Ascend(poolEntry{pool: at.pool, limit: limit}, func(head poolEntry) bool {
			if more = head.pool == at.pool; more {
				first, limit = min(cmp.Or(first, head.arrival), head.arrival), head.limit+1
			}
			return false
		})
	}
	return first
}

// nextInPool returns which waiter of a pool gets a freed slot next, by its arrival number, and that slot. The number is
// zero if no waiter can have one. On the way, it removes from s.freedSlots the slots that no waiter of the pool can
// have.
//
// It returns the lowest usable slot. A waiter can take any slot below its limit, so a waiter that could take a higher
// slot can take the lowest too.
func (s *State) nextInPool(pool string) (arrival uint64, lowest slot) {
	for {
		lowest = slot{}
		s.freedSlots.Ascend(slot{pool: pool}, func(at slot) bool {
			lowest = at
			return false
		})
		if lowest.pool != pool {
			return 0, slot{}
		}
		arrival = s.firstForSlot(lowest)
		if direct, ok := s.head(lowest.name); arrival != 0 && (!ok || arrival < direct) && s.vacant(lowest.name) {
			return arrival, lowest
		}
		s.freedSlots.Delete(lowest)
	}
}

// markPoolFreed makes grantWaiters consider each slot of a pool below limit, except those that are known to be held.
func (s *State) markPoolFreed(pool string, limit int) {
	for _, name := range s.leases.uncachedSlots(pool, 0, limit) {
		s.markFreed(name)
	}
}

// availableSlot returns the lowest slot below limit that can be granted to a request that has not waited.
func (s *State) availableSlot(pool string, limit int) (string, bool) {
	for number, name := range s.leases.uncachedSlots(pool, s.awaitedLimit(pool), limit) {
		if _, taken := s.leases.tokenOf(name); taken {
			s.leases.cacheSlot(pool, number)
		} else if s.available([]string{name}) {
			return name, true
		}
	}
	return "", false
}

// poolBlockedError returns the error for a request that gets no slot. It names no holder, because there are many. If
// slots are only in a minimum hold or lock delay, it describes the one that ends first.
func (s *State) poolBlockedError(pool string, limit int) *lease.Error {
	err := refuse(lease.CodeLeaseHeld, storedtext.PoolFull)
	err.Reason = lease.ReasonHeld
	for _, name := range s.leases.uncachedSlots(pool, 0, limit) {
		if _, taken := s.leases.tokenOf(name); taken {
			continue
		}
		why, remaining := s.cooldown(name)
		switch first := err.Reason == lease.ReasonHeld || err.Reason == lease.ReasonQueued; {
		case why != "" && (first || remaining < err.Remaining):
			err.Reason, err.Remaining, err.Detail = why, remaining, blockedDetails[why]
		case first && !s.available([]string{name}):
			err.Reason, err.Detail = lease.ReasonQueued, storedtext.Queued
		}
	}
	err.QueueLength, _ = s.queueLengths.Get(poolQueue(pool))
	err.RetryAfter = retryHeld(err.Remaining)
	return err
}
