package fsm

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// Events reads up to Limit events after a position, filtered by resource prefix and, if any are given, by types. The
// answer can have fewer although more exist; continue from its Next. The query is local: it is never forwarded to the
// leader.
type Events struct {
	After  lease.EventID
	Prefix string
	Types  []lease.EventType
	Limit  int
}

func (q Events) wants(e *event) bool {
	return strings.HasPrefix(e.resource, q.Prefix) && (len(q.Types) == 0 || slices.Contains(q.Types, e.kind))
}

// maxEventScan is how many events one query examines.
const maxEventScan = 10_000

func (q Events) answer(s *State) (a Answer) {
	if q.After.Generation != s.generation || compareEventIDs(q.After, s.dropped) < 0 {
		gone := refuse(lease.CodeEventsGone, "the event ID is too old or belongs to another cluster generation")
		gone.Oldest = s.oldestEvent()
		return Answer{Err: gone}
	}
	scanned := 0
	isNew := func(r packed.Record) bool { return compareEventIDs(unpackEventID(r), q.After) > 0 }
	for record := range s.events.records.From(isNew) {
		if len(a.Events) == q.Limit || scanned == maxEventScan {
			a.More = true
			return a
		}
		scanned++
		e := unpackEvent(record)
		a.Next = s.withGeneration(e.id)
		if q.wants(&e) {
			// Unpack a copy of the record. Otherwise a slow subscriber would keep the record's whole chunk in memory.
			e = unpackEvent(packed.Record(strings.Clone(string(record))))
			a.Events = append(a.Events, lease.Event{
				ID: a.Next, Type: e.kind, Resource: e.resource, Token: e.token, Holder: e.holder, At: wallTime(e.at),
				Reason: e.reason, SupersededBy: e.superseded,
			})
		}
	}
	a.Next = s.position()
	if compareEventIDs(q.After, a.Next) > 0 {
		// The caller's position, q.After, is ahead of this node's state. Do not move the caller back.
		a.Next = q.After
	}
	return a
}

// oldestEvent returns the ID of the first stored event, or the position after the last event if none is stored.
func (s *State) oldestEvent() lease.EventID {
	for record := range s.events.records.All() {
		return s.withGeneration(unpackEventID(record))
	}
	return s.position()
}
