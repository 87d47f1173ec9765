package fsm

import "github.com/highwater/highwater/lease"

// addToHistory adds a lease that has just ended to the history, and drops the oldest ones that no longer fit.
func (s *State) addToHistory(h *liveLease, reason lease.Reason, by, note string) {
	if s.entry.v1 {
		return
	}
	s.endings++
	e := endedLease{
		order: s.endings, token: h.token, resources: h.resources, holder: h.holder, owner: h.owner,
		granted: h.granted, endedAt: s.entry.wall, reason: reason, by: by, note: note,
	}
	if h.indexedByRequest {
		e.request = h.request
	}
	s.history.add(&e)
	s.trimHistory()
}

func (s *State) trimHistory() {
	for s.history.len() > s.limits.history || s.history.size > s.retention() {
		s.history.dropOldest()
	}
}

// emit records an event of the log entry that is being applied. It drops the oldest stored events if their number or
// size exceeds its limit.
func (s *State) emit(e event) {
	if s.entry.v1 {
		return
	}
	if s.entry.happened == nil {
		s.entry.happened = map[lease.EventType]int{}
	}
	s.entry.happened[e.kind]++
	s.entry.lastEvent++
	e.id, e.at = lease.EventID{Index: s.index, N: s.entry.lastEvent}, s.entry.wall
	s.events.add(e)
	for s.events.len() > s.limits.events || s.events.size > s.retention() && s.events.len() > 1 {
		s.dropped = s.withGeneration(s.events.dropOldest())
	}
}

func (s *State) withGeneration(id lease.EventID) lease.EventID {
	id.Generation = s.generation
	return id
}

// position returns the position after the last event.
func (s *State) position() lease.EventID {
	if s.events.len() > 0 && s.events.last.Index == s.index {
		return s.withGeneration(s.events.last)
	}
	return s.withGeneration(lease.EventID{Index: s.index})
}
