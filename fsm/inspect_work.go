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

// workResources counts those of a lease's resources that protect work. It omits the leases that only store a fact, such
// as the record of a named run.
func (h *liveLease) workResources() (n int) {
	for _, name := range h.resources {
		if _, isRecord := once.Describe(name, []byte(h.metadata)); !isRecord {
			n++
		}
	}
	return n
}

// HeldForWork counts the held resources, except for leases that only store a fact, such as the records of named runs.
// It also returns the time until the counted leases and their lock delays are over, if none is renewed or released. Log
// entries may be applied during the call.
func (m *Machine) HeldForWork() (resources int, longest time.Duration) {
	scan(inspector{m}, 0, walkTokens, func(s *State, _ lease.Token, h *liveLease) bool {
		if n := h.workResources(); n > 0 {
			resources, longest = resources+n, max(longest, s.remaining(h)+millis(h.lockDelay))
		}
		return true
	})
	return resources, longest
}

// restoredWork caches the tokens of the restored leases that protect work, as opposed to storing a fact such as the
// record of a run. Only the next restore can add to them, so the console's polls need not parse the metadata of every
// lease again.
type restoredWork struct {
	mu         sync.Mutex
	generation lease.Generation // the generation of the state that was scanned
	tokens     []lease.Token
}

// countRestoredWork counts the restored leases, except for those that only store a fact, such as the record of a run.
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
