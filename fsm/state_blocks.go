package fsm

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"time"

	"github.com/highwater/highwater/lease"
)

// The holder of a lease that a restore ends works on until its next renewal. So the lease's resources stay blocked until
// its deadline and lock delay have passed, as if it had crashed. The block is a minimum hold, because that outlasts
// further restores, can be revoked, and is known to every replica.

// blockNode is the node of a waiter that becomes a block once a lock delay has ended. No real node has this ID.
const blockNode = "(restore)"

// Block is what remains of a lease after a restore.
type Block struct {
	Resources []string
	Owner     string
	// For is how long it lasts from now.
	For time.Duration

	token lease.Token // of the lease
	delay int64       // how much of that, in ms, a lock delay covers
}

// Blocks iterates over the blocks that a restore would start now. The state must not change meanwhile.
func (s *State) Blocks() iter.Seq[Block] {
	return func(yield func(Block) bool) {
		for h := range leasesIn(s.leases.byToken.MapView) {
			if !yield(Block{slices.Clone(h.resources), h.owner, s.remaining(h) + millis(h.lockDelay), h.token, h.lockDelay}) {
				return
			}
		}
		for _, w := range s.waiters.Scan {
			if w.node != blockNode {
				continue
			}
			d, _ := s.delays.Get(w.resources[0])
			delay, token := max(d.until-s.now, 1), lease.Token(binary.BigEndian.Uint64(w.request[:]))
			if !yield(Block{w.resources, w.owner, millis(delay + int64(w.minHold)), token, delay}) {
				return
			}
		}
	}
}

// request returns the ID of the waiter that stands for b.
func (b Block) request() (id lease.RequestID) {
	binary.BigEndian.PutUint64(id[:], uint64(b.token))
	return id
}

// uncoveredBlocks returns the blocks that outlast the minimum holds of their leases, the longest first.
func (s *State) uncoveredBlocks() []Block {
	blocks := slices.DeleteFunc(slices.Collect(s.Blocks()), func(b Block) bool {
		m, ok := s.minHolds.Get(b.token)
		return b.For <= millis(b.delay) || ok && millis(m.until-s.now) >= b.For
	})
	slices.SortStableFunc(blocks, func(a, b Block) int { return cmp.Compare(b.For, a.For) })
	return blocks
}

// startBlock gives an ended lease a minimum hold, outside the log. As in the log, it must fit in the memory budget.
func (s *State) startBlock(b Block) {
	if s.checkMemory(b.Owner) != nil {
		return
	}
	if m, ok := s.minHolds.Get(b.token); ok {
		s.endMinHold(m)
	}
	s.startMinHold(&liveLease{acquisition: acquisition{resources: b.Resources, owner: b.Owner}, token: b.token},
		int32(min(b.For, lease.MaxMinHold).Milliseconds()))
}

// longestBlock returns how long after a restore the last resource would become free.
func (s *State) longestBlock() (longest time.Duration) {
	for b := range s.Blocks() {
		longest = max(longest, b.For)
	}
	if e, ok := s.minHoldExpiries.Max(); ok {
		longest = max(longest, millis(e.deadline-s.now))
	}
	return longest
}
