package fsm

import "github.com/highwater/highwater/lease"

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
