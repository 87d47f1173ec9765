package fsm

import (
	"cmp"
	"encoding/binary"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// pack appends an event's encoding to b. It puts the fields that rarely differ between neighbours together, which helps
// compression.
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

// compareEventIDs orders events by their position in the log. It ignores EventID.Generation, which changes when a
// cluster is formed or restored.
func compareEventIDs(a, b lease.EventID) int {
	return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.N, b.N))
}

// eventLog stores the most recent events.
type eventLog struct {
	records packed.Queue
	last    lease.EventID
	size    int64 // estimated bytes
	scratch []byte

	// pending has the current entry's events. They are packed only when the entry ends, because a later grant in the
	// same entry adds its token to the event that ended the previous lease.
	pending []event
	// endings has, for each resource whose lease has ended in the current log entry, the number (EventID.N) of the
	// pending event that reports that end.
	endings map[string]uint32
}

// maxReusedEvents is the most events for which the buffers of one log entry are kept for the next entry.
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
	if len(l.pending) == 0 {
		// The event for the lease's end was not stored, as with a log entry of version 1, so there is nothing to note.
		return
	}
	if l.endings == nil {
		l.endings = map[string]uint32{}
	}
	l.endings[resource] = l.last.N
}

// supersede adds a new token to the event that ended the resource's previous lease, if that event is pending.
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
