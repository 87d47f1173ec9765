package fsm

import (
	"strings"
	"time"

	"github.com/highwater/highwater/lease"
)

// minHold keeps the resources of a grant from being granted again. It is a record of its own, created with the
// lease, so that it outlives the lease and costs other leases nothing.
type minHold struct {
	token     lease.Token
	until     int64 // authority time, ms
	owner     string
	resources []string
}

func (m *minHold) expiry() expiry { return expiry{m.until, uint64(m.token)} }

// startMinHold starts the minimum hold of a new lease.
func (s *State) startMinHold(h *liveLease, length int32) {
	m := &minHold{token: h.token, until: s.now + int64(length), owner: strings.Clone(h.owner)}
	for _, name := range h.resources {
		m.resources = append(m.resources, strings.Clone(name)) // or it would keep the whole command in memory
	}
	s.addMinHold(m)
}

func (s *State) addMinHold(m *minHold) {
	s.minHolds.Set(m.token, m)
	s.minHoldExpiries.Set(m.expiry())
	for _, name := range m.resources {
		s.minHoldOf.Set(name, m)
	}
	s.usage.charge(m.owner, m.usage(s.leases.has(m.token)))
}

func (s *State) endMinHold(m *minHold) {
	s.minHolds.Delete(m.token)
	s.minHoldExpiries.Delete(m.expiry())
	for _, name := range m.resources {
		s.minHoldOf.Delete(name)
		s.markFreed(name)
	}
	s.usage.refund(m.owner, m.usage(s.leases.has(m.token)))
}

// cooldown returns why a resource without a lease cannot be granted, or "", and for how long. If it has both a
// minimum hold and a lock delay, that is the one which ends later.
func (s *State) cooldown(name string) (lease.Reason, time.Duration) {
	d, delayed := s.delays.Get(name)
	if m, ok := s.minHoldOf.Get(name); ok && m.until >= d.until {
		return lease.ReasonMinHold, millis(m.until - s.now)
	}
	if delayed {
		return lease.ReasonLockDelay, millis(d.until - s.now)
	}
	return "", 0
}
