package fsm

import (
	"fmt"
	"math"
	"time"

	"github.com/highwater/highwater/internal/limit"
	"github.com/highwater/highwater/internal/storedtext"
	"github.com/highwater/highwater/lease"
)

// limits bound the state. They affect the results of entries, so changing one takes a new feature level.
type limits struct {
	leases, sequences, waiters, queue, sessions, keys, responses, history, events int
}

var defaultLimits = limits{
	leases:    10_000_000,
	sequences: 100_000,
	waiters:   100_000,
	queue:     10_000, // waiters of one resource
	sessions:  100_000,
	keys:      4_000_000,
	responses: 1 << 30,
	history:   lease.MaxHistory,
	events:    lease.MaxEvents,
}

const (
	// MaxBudget is the largest budget, in bytes.
	MaxBudget = 1 << 50
	// maxRetention is the most bytes of the state's memory budget that the history of ended leases may take. The events
	// may take as many again.
	maxRetention = 64 << 20
)

// retention returns how many bytes the history of ended leases may take. The stored events have a separate limit of the
// same size. Both drop old records instead of refusing new ones, because a release must always succeed.
func (s *State) retention() int64 {
	if s.budget == 0 {
		return math.MaxInt64
	}
	return min(s.budget/8, maxRetention)
}

// capacity returns the limit of State.size in bytes: the memory budget, minus the room for the history and the events.
// It returns zero if there is no budget.
func (s *State) capacity() int64 {
	if s.budget == 0 {
		return 0
	}
	return s.budget - 2*s.retention()
}

// size is the estimated memory of the state, without history and events.
func (s *State) size() int64 {
	return s.usage.total.Bytes + int64(s.delays.Len())*delayBytes + int64(s.tombstones.Len())*tombstoneBytes
}

// withinShare reports whether an owner (an API key) that uses own of a shared limit may take more, given the total use.
// An owner may hold up to nine times what is still free. So a sole user stops at 90%, and a larger user is always
// refused before a smaller one.
//
// Each owner may always have a thousandth of the limit. Otherwise all would be refused when the total exceeds the
// limit, as after the budget shrinks.
func withinShare[N int | int64](owner string, own, total, limit N) bool {
	if owner == "" { // the cluster has no API keys
		return total < limit
	}
	return own/9 < limit-total || own < limit/1000
}

// checkMemory returns an error if owner, an API key, has used its share of the memory budget, and so may add nothing to
// the state.
func (s *State) checkMemory(owner string) *lease.Error {
	if s.budget == 0 || withinShare(owner, s.usage.of(owner).Bytes, s.size(), s.capacity()) {
		return nil
	}
	err := limit.Memory.Reached(5 * time.Second)
	if owner != "" {
		err.Detail += fmt.Sprintf(storedtext.MemoryShare, owner)
	}
	err.Procedure = storedtext.MemoryHint
	return err
}

// checkKeyLimits refuses a new idempotency key if owner, an API key, has reached a limit on idempotency keys, stored
// responses or memory.
func (s *State) checkKeyLimits(owner string) *lease.Error {
	own, total := s.usage.of(owner), s.usage.total
	if s.level < LevelTenants {
		owner, total.Keys = "", s.keys.len()
	}
	var err *lease.Error
	switch {
	case !withinShare(owner, own.Keys, total.Keys, s.limits.keys):
		err = limit.Keys.Reached(time.Second, s.limits.keys)
	case !withinShare(owner, own.Responses, total.Responses, s.limits.responses):
		err = limit.Responses.Reached(time.Second, s.limits.responses>>20)
	default:
		return s.checkMemory(owner)
	}
	if owner != "" {
		err = limit.KeyShare.Reached(time.Second, owner)
		err.Procedure = "send fewer requests; idempotency keys expire after 60 s"
	}
	return err
}

// checkQuota returns an error if wanted, the number of items that the API key owner would have, exceeds quota. kind
// names the items in the error, such as "leases". A zero quota is unlimited.
func (s *State) checkQuota(owner, kind string, wanted, quota int) *lease.Error {
	if s.level < LevelTenants || quota == 0 || wanted <= quota {
		return nil
	}
	err := limit.Quota.Reached(time.Second, owner, kind, quota)
	err.Procedure = fmt.Sprintf(storedtext.QuotaHint, kind)
	return err
}

func (s *State) checkLeaseQuota(a *acquisition, quota int) *lease.Error {
	if quota == 0 {
		return nil
	}
	return s.checkQuota(a.owner, "leases", s.usage.of(a.owner).Leases+len(a.resources), quota)
}

// isFull reports whether the memory budget refuses new records to any API key that already has some, or to requests
// without an API key.
func (s *State) isFull() bool {
	for owner := range s.usage.byOwner {
		if s.checkMemory(owner) != nil {
			return true
		}
	}
	return s.checkMemory("") != nil
}
