package fsm

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/once"
	"github.com/highwater/highwater/lease"
)

// walkTokens visits the live leases in the order of their tokens. Each lease is valid only until the next lease is
// visited.
func walkTokens(s *State, from lease.Token, visit func(lease.Token, *liveLease) bool) {
	var h liveLease
	for key, record := range s.leases.byToken.From(tokenKey(from)) {
		h.unpack(lease.Token(binary.BigEndian.Uint64(key)), record)
		if !visit(h.token, &h) {
			return
		}
	}
}

// workResources counts the lease's resources that a holder may be working on. It omits resources that are held only as
// markers, such as those that record a job's finished runs.
func (h *liveLease) workResources() (n int) {
	for _, name := range h.resources {
		if _, isRecord := once.Describe(name, []byte(h.metadata)); !isRecord {
			n++
		}
	}
	return n
}

// HeldForWork counts the held resources that a holder may be working on. It omits those that are held only as markers,
// such as those that record a job's finished runs. It also returns the time until the counted leases and their lock
// delays are over, if none is renewed or released. Log entries may be applied during the call.
func (m *Machine) HeldForWork() (resources int, longest time.Duration) {
	scan(inspector{m}, 0, walkTokens, func(s *State, _ lease.Token, h *liveLease) bool {
		if n := h.workResources(); n > 0 {
			resources, longest = resources+n, max(longest, s.remaining(h)+millis(h.lockDelay))
		}
		return true
	})
	return resources, longest
}

// restoredWork caches the tokens of the leases from before the last restore, except leases that serve only as markers,
// such as those that record a job's finished runs. Telling them apart means parsing each lease's metadata, which the
// web console's polls should not repeat. Only the next restore can add to the list.
type restoredWork struct {
	mu         sync.Mutex
	generation lease.Generation // the state's generation, which each restore changes, when tokens was filled
	tokens     []lease.Token
}

// countRestoredWork counts the live leases from before the last restore, except leases that serve only as markers, such
// as those that record a job's finished runs.
func (i inspector) countRestoredWork() int {
	cache := &i.m.restoredWork
	cache.mu.Lock()
	defer cache.mu.Unlock()
	var generation lease.Generation
	i.read(func(s *State) { generation = s.generation })
	if generation != cache.generation {
		cache.generation, cache.tokens = generation, nil
		scan(i, 0, walkTokens, func(s *State, token lease.Token, h *liveLease) bool {
			if s.isRestored(token) && h.workResources() > 0 {
				cache.tokens = append(cache.tokens, token)
			}
			return s.isRestored(token)
		})
	}
	cache.tokens = slices.DeleteFunc(cache.tokens, func(token lease.Token) (ended bool) {
		i.read(func(s *State) { ended = !s.leases.has(token) })
		return ended
	})
	return len(cache.tokens)
}
