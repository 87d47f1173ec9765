package fsm

import (
	"encoding/binary"

	"github.com/highwater/highwater/lease"
)

// poolRecords yields the kind and body of each record that levelPools adds. A backup has none of them.
func (s *Snapshot) poolRecords(yield func(kind byte, body []byte) bool) {
	if s.level < levelPools {
		return
	}
	var b writer
	for arrival, w := range s.waiters.Scan {
		b = b[:0].uint(arrival).int(int64(w.limit)).int(int64(w.minHold))
		if (w.limit != 0 || w.minHold != 0) && !yield(recordWaiterOptions, b) {
			return
		}
	}
	for _, m := range s.minHolds.Scan {
		b = b[:0].token(m.token).int(m.until).text(m.owner).names(m.resources, lease.MaxResources)
		if !yield(recordMinHold, b) {
			return
		}
	}
}

func (s *loader) readWaiterOptions(r *reader) {
	arrival, limit, hold := r.uvarint(), r.between(0, lease.MaxLimit), r.between(0, lease.MaxMinHold.Milliseconds())
	w, ok := s.waiters.Get(arrival)
	r.check(ok, "options of a waiter that does not exist")
	r.check(s.lastOptions < arrival, "waiter options are out of order")
	r.check(limit != 0 || hold != 0, "empty waiter options")
	if r.err != nil {
		return
	}
	r.check(limit == 0 || len(w.resources) == 1 && len(w.resources[0]) <= lease.MaxPoolName, "an invalid pool")
	s.removeWaiter(w)
	w.limit, w.minHold, s.lastOptions = int32(limit), int32(hold), arrival
	s.addWaiter(w)
}

func (s *loader) readMinHold(r *reader) {
	m := &minHold{
		token:     lease.Token(r.between(1, int64(s.counter))),
		until:     r.between(s.now, s.now+lease.MaxMinHold.Milliseconds()),
		owner:     r.string(lease.MaxCaller),
		resources: r.resources(),
	}
	before, _, _ := s.minHolds.Max()
	r.check(before < m.token, "minimum holds are out of order")
	r.check(len(m.resources) > 0, "a minimum hold without resources")
	live := s.leases.has(m.token)
	for _, name := range m.resources {
		r.valid(lease.CheckName("resource", name))
		_, twice := s.minHoldOf.Get(name)
		token, taken := s.leases.tokenOf(name)
		r.check(!twice && taken == live && (!live || token == m.token), "a minimum hold conflicts with another grant")
	}
	if r.err == nil {
		s.addMinHold(m)
	}
}

// tenantRecords yields the kind and body of each record that LevelTenants adds. There are none below that level.
func (s *Snapshot) tenantRecords(yield func(kind byte, body []byte) bool) {
	if s.budget != 0 && !yield(recordBudget, binary.AppendVarint(nil, s.budget)) {
		return
	}
	var b []byte
	for arrival, w := range s.waiters.Scan {
		b = binary.AppendVarint(binary.AppendUvarint(b[:0], arrival), int64(w.leaseQuota))
		if w.leaseQuota != 0 && !yield(recordWaiterQuota, b) {
			return
		}
	}
	for name, owner := range s.creators.Scan {
		if b = appendText(appendText(b[:0], name), owner); !yield(recordCreator, b) {
			return
		}
	}
	for hash, q := range s.tombstones.Scan {
		b = binary.AppendVarint(binary.LittleEndian.AppendUint64(b[:0], hash), int64(q.last))
		if b = appendBool(appendBool(b, q.explicitStart), q.frozen); !yield(recordTombstone, b) {
			return
		}
	}
}

// tenantReaders returns the readers of those records, by kind.
func (s *State) tenantReaders() map[byte]func(*reader) {
	var lastArrival uint64
	return map[byte]func(*reader){
		recordBudget: func(r *reader) {
			r.check(s.budget == 0, "duplicate budget")
			s.budget = r.between(1, MaxBudget)
		},
		recordWaiterQuota: func(r *reader) {
			arrival, quota := r.uvarint(), r.between(1, lease.MaxQuota)
			w, ok := s.waiters.Get(arrival)
			r.check(ok, "a quota of a waiter that does not exist")
			r.check(lastArrival < arrival, "waiter quotas are out of order")
			if r.err == nil {
				w.leaseQuota, lastArrival = int(quota), arrival
			}
		},
		recordCreator: func(r *reader) {
			name, owner := r.creator()
			_, exists := s.sequences.Get(name)
			before, _, _ := s.creators.Max()
			r.check(exists, "a creator of a sequence that does not exist")
			r.check(before < name, "creators are out of order")
			s.creators.Load(name, owner)
		},
		recordTombstone: func(r *reader) {
			hash, q := r.tombstone()
			before, _, ok := s.tombstones.Max()
			r.check(!ok || before < hash, "tombstones are out of order")
			s.tombstones.Load(hash, q)
		},
	}
}

func (r *reader) creator() (name, owner string) {
	name, owner = r.name(), r.string(lease.MaxCaller)
	r.check(owner != "", "a creator without a name")
	return name, owner
}

func (r *reader) tombstone() (hash uint64, q sequence) {
	hash = r.uint64()
	return hash, sequence{last: lease.Token(r.between(0, int64(lease.MaxToken))), explicitStart: r.bool(), frozen: r.bool()}
}

// rollbackRecords yields the record that LevelRollback adds. A backup does not have it.
func (s *Snapshot) rollbackRecords(yield func(kind byte, body []byte) bool) {
	if s.level >= LevelRollback && s.unprotected != "" {
		yield(recordUnprotected, appendText(nil, s.unprotected))
	}
}

func (s *loader) readUnprotected(r *reader) {
	r.check(s.unprotected == "", "the cluster is marked unprotected twice")
	s.unprotected = r.string(maxUnprotected)
	r.check(s.unprotected != "", "the cluster is marked unprotected without a reason")
}
