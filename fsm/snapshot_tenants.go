package fsm

import (
	"encoding/binary"

	"github.com/highwater/highwater/lease"
)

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
