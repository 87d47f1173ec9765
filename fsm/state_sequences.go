package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"time"

	"github.com/highwater/highwater/internal/limit"
	"github.com/highwater/highwater/lease"
)

// findSequence returns a sequence or, if it does not exist, its tombstone or zero.
func (s *State) findSequence(name string) (q sequence, exists bool) {
	if q, exists = s.sequences.Get(name); !exists {
		q, _ = s.tombstones.Get(nameHash(name))
	}
	return q, exists
}

// setSequence stores a sequence. If the sequence is new, it counts toward the usage of the API key named creator.
func (s *State) setSequence(name string, q sequence, creator string) {
	old, existed := s.sequences.Set(name, q)
	s.frozen += q.frozenCount() - old.frozenCount()
	if existed {
		return
	}
	if s.level < LevelTenants { // record no creator, because this feature level's snapshots cannot store one
		creator = ""
	}
	if creator != "" {
		s.creators.Set(name, creator)
	}
	s.usage.charge(creator, sequenceUsage(name))
}

// frozenCount is what q adds to State.frozen.
func (q sequence) frozenCount() int {
	if q.frozen {
		return 1
	}
	return 0
}

func (s *State) checkSequenceLimits(c lease.Caller) *lease.Error {
	if s.sequences.Len() >= s.limits.sequences {
		return limit.Sequences.Reached(5*time.Second, s.limits.sequences)
	}
	over := s.checkQuota(c.Name, "sequences", s.usage.of(c.Name).Sequences+1, c.Quota.Sequences)
	return cmp.Or(over, s.checkMemory(c.Name))
}

// A deleted sequence leaves a tombstone: its last value and flags, under a hash of its name. A new sequence of that
// name continues from the tombstone. A single highest value for all deleted sequences would take less memory. But
// deleting a sequence that was started near the maximum would then exhaust every new sequence.
//
// Tombstones are never lowered or removed, so a hash collision can skip values but cannot repeat one.

func nameHash(name string) uint64 {
	sum := sha256.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:])
}

// raiseTombstone merges q into the tombstone for a name's hash, the record that a deleted sequence leaves behind. It
// creates the tombstone if there is none, and never lowers its last value.
func (s *State) raiseTombstone(hash uint64, q sequence) {
	old, _ := s.tombstones.Get(hash)
	q = q.merge(old)
	q.issued = false // snapshots do not store this flag for a tombstone
	s.tombstones.Set(hash, q)
}

// chargeSequences adds each sequence to the usage of the API key that created it. s.usage must not count any sequence
// yet.
func (s *State) chargeSequences() {
	for name := range s.sequences.Scan {
		owner, _ := s.creators.Get(name)
		s.usage.charge(owner, sequenceUsage(name))
	}
}
