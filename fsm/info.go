package fsm

import "github.com/highwater/highwater/lease"

// Info summarizes the state for the leader and for status reports.
type Info struct {
	Index      uint64 // last applied entry
	Level      int    // feature level
	Now        int64  // authority time, ms
	FloorSet   bool
	Floor      lease.Token
	LastToken  lease.Token
	GrantsFrom int64 // the authority time, in ms, from which tokens and sequence values are issued
	// Deadline is the next authority time, in ms, at which grants start or something expires, such as a lease, a
	// session, a wait or a lock delay.
	Deadline  int64
	Live      bool // whether there is a Deadline
	Leases    int  // resources that are held
	Waiters   int
	Sessions  int
	Keys      int // stored idempotency keys
	Sequences int
	Frozen    int // sequences that are frozen
	// Size is the estimated memory of the state without history and events, in bytes. Capacity is its limit, which
	// follows from Budget (see SetBudget). Capacity and Budget are zero if there is no budget.
	Size, Capacity, Budget int64
	// Position is the position in the event stream after the last event. Position.Generation is zero until the cluster
	// has a floor.
	Position lease.EventID
	// Digest is a rolling hash of every applied entry (index, term and data) and, from feature level 3, of its effects.
	// Nodes at the same index have the same digest unless one has diverged.
	Digest uint64
	// Ceiling is the highest token that may have been issued by the current authority time. It rises by
	// lease.TokensPerSecond each second, which limits the rate of grants. It also bounds the values of sequences
	// without an explicit start.
	Ceiling lease.Token
	// Unprotected, unless empty, warns that tokens may repeat. It says why a leader could not safely advance the floor
	// after a possible rollback of storage.
	Unprotected string
}

// Info summarizes the current state.
func (s *State) Info() Info {
	i := Info{
		Index:       s.index,
		Level:       s.level,
		Now:         s.now,
		FloorSet:    s.floorSet,
		Floor:       s.floor,
		LastToken:   s.counter,
		GrantsFrom:  s.grantsFrom,
		Leases:      s.leases.resources(),
		Waiters:     s.waiters.Len(),
		Sessions:    s.sessions.Len(),
		Keys:        s.keys.len(),
		Sequences:   s.sequences.Len(),
		Frozen:      s.frozen,
		Size:        s.size(),
		Capacity:    s.capacity(),
		Budget:      s.budget,
		Position:    s.position(),
		Digest:      s.digest,
		Ceiling:     s.ceilingAt(max(s.now, s.grantsFrom)),
		Unprotected: s.unprotected,
	}
	at := func(deadline int64) {
		if !i.Live || deadline < i.Deadline {
			i.Deadline, i.Live = deadline, true
		}
	}
	if e, ok := s.sessionExpiries.Min(); ok {
		at(e.deadline + 1)
	}
	if e, ok := s.leases.nextExpiry(); ok {
		at(e.deadline + 1)
	}
	if e, ok := s.delayExpiries.Min(); ok {
		at(e.until + 1)
	}
	if e, ok := s.minHoldExpiries.Min(); ok {
		at(e.deadline + 1)
	}
	if e, ok := s.waitExpiries.Min(); ok {
		at(e.deadline + 1)
	}
	if i.Budget != 0 && i.Size > i.Capacity/2 {
		if expires, ok := s.keys.lastExpiry(); ok {
			// The state uses over half of its memory capacity. Count the last expiry of an idempotency key as a
			// deadline, so that the leader advances time and the keys are dropped. An idle cluster would otherwise keep
			// them, and could stay full.
			at(expires + 1)
		}
	}
	if s.now < s.grantsFrom {
		at(s.grantsFrom)
	}
	return i
}

// IsFull reports whether the memory budget makes the state refuse new leases, sessions and other data to at least one
// caller. An API key that uses most of the budget is refused before the others.
func (m *Machine) IsFull() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.state.isFull()
}
