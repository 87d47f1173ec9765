package fsm

import (
	"cmp"
	"encoding/binary"
	"strings"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// event is a stored lease.Event. Its ID has no generation, because all stored events share the state's.
type event struct {
	id         lease.EventID
	kind       lease.EventType
	resource   string
	holder     string
	reason     string
	token      lease.Token
	superseded lease.Token
	at         int64 // the leader's wall clock, Unix ms
}

// pack puts the fields that rarely differ between neighbours together, which helps compression.
func (e *event) pack(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(e.id.N)), uint64(e.token))
	b = binary.AppendVarint(binary.AppendUvarint(b, e.id.Index), e.at)
	b = binary.AppendUvarint(b, uint64(e.superseded))
	return appendText(appendText(appendText(appendText(b, e.kind), e.reason), e.holder), e.resource)
}

func unpackEvent(r packed.Record) (e event) {
	e.id.N, e.token, e.id.Index = uint32(r.Uint()), lease.Token(r.Uint()), r.Uint()
	e.at, e.superseded = r.Int(), lease.Token(r.Uint())
	e.kind, e.reason, e.holder, e.resource = lease.EventType(r.Text()), r.Text(), r.Text(), r.Text()
	return e
}

func unpackEventID(r packed.Record) (id lease.EventID) {
	id.N, _, id.Index = uint32(r.Uint()), r.Uint(), r.Uint()
	return id
}

// compareEventIDs orders events by their place in the log.
func compareEventIDs(a, b lease.EventID) int {
	return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.N, b.N))
}

// eventLog stores the most recent events.
type eventLog struct {
	records packed.Queue
	last    lease.EventID
	size    int64 // estimated bytes
	scratch []byte

	// The current entry's events are packed when it ends, because a later grant in it completes an earlier event.
	pending []event
	endings map[string]uint32 // by resource: the number of the pending event that ended its lease
}

// maxReusedEvents limits the buffers that are kept for the next entry.
const maxReusedEvents = 2048

func (l *eventLog) len() int { return l.records.Len() + len(l.pending) }

func (l *eventLog) add(e event) {
	l.pending = append(l.pending, e)
	l.last = e.id
	l.size += e.bytes()
}

func (l *eventLog) dropOldest() lease.EventID {
	var e event
	if l.records.Len() > 0 {
		e = unpackEvent(l.records.Pop())
	} else {
		e, l.pending[0] = l.pending[0], event{}
		l.pending = l.pending[1:]
		if l.endings[e.resource] == e.id.N {
			delete(l.endings, e.resource)
		}
	}
	l.size -= e.bytes()
	return e.id
}

// markEnding notes that the event just added ended a lease.
func (l *eventLog) markEnding(resource string) {
	if len(l.pending) == 0 { // it was not stored
		return
	}
	if l.endings == nil {
		l.endings = map[string]uint32{}
	}
	l.endings[resource] = l.last.N
}

// supersede adds a new token to the event that ended the resource's previous lease, if that is pending.
func (l *eventLog) supersede(resource string, token lease.Token) {
	if n, ok := l.endings[resource]; ok {
		l.pending[n-l.pending[0].id.N].superseded = token
		delete(l.endings, resource)
	}
}

// flush packs the pending events.
func (l *eventLog) flush() {
	for i := range l.pending {
		l.scratch = l.pending[i].pack(l.scratch[:0])
		l.records.Push(l.scratch)
	}
	if cap(l.pending) > maxReusedEvents {
		l.pending, l.endings = nil, nil
	}
	clear(l.endings)
	clear(l.pending)
	l.pending = l.pending[:0]
}

// emit adds an event to the current entry, and drops the oldest ones that no longer fit.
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

// position is the place after the last event.
func (s *State) position() lease.EventID {
	if s.events.len() > 0 && s.events.last.Index == s.index {
		return s.withGeneration(s.events.last)
	}
	return s.withGeneration(lease.EventID{Index: s.index})
}

// maxEventScan is how many events one query examines.
const maxEventScan = 10_000

func (s *State) eventsAfter(q Events) (a Answer) {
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
			e = unpackEvent(packed.Record(strings.Clone(string(record)))) // or a slow subscriber keeps the chunk
			a.Events = append(a.Events, lease.Event{
				ID: a.Next, Type: e.kind, Resource: e.resource, Token: e.token, Holder: e.holder, At: wallTime(e.at),
				Reason: e.reason, SupersededBy: e.superseded,
			})
		}
	}
	a.Next = s.position()
	if compareEventIDs(q.After, a.Next) > 0 {
		a.Next = q.After // this node has not applied that entry yet
	}
	return a
}

// oldestEvent returns the ID of the first stored event, or the position if there is none.
func (s *State) oldestEvent() lease.EventID {
	for record := range s.events.records.All() {
		return s.withGeneration(unpackEventID(record))
	}
	return s.position()
}
