package fsm

import (
	"encoding/binary"
	"iter"
	"slices"
	"strings"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// pack appends an ended lease's encoding to b. It omits superseded, the only field that changes.
func (e *endedLease) pack(b []byte, position uint64) []byte {
	b = packID(binary.AppendUvarint(b, position), e.request)
	b = binary.AppendUvarint(binary.AppendUvarint(b, e.order-position), uint64(e.token))
	b = binary.AppendVarint(binary.AppendVarint(b, e.granted), e.endedAt)
	for _, text := range [...]string{string(e.reason), e.by, e.note, e.owner, e.holder} {
		b = appendText(b, text)
	}
	return writer(b).resources(e.resources)
}

func unpackEnded(r packed.Record, superseded lease.Token) (e endedLease) {
	position := r.Uint()
	e.request, e.order, e.token = unpackID(&r), position+r.Uint(), lease.Token(r.Uint())
	e.granted, e.endedAt = r.Int(), r.Int()
	e.reason, e.by, e.note, e.owner, e.holder = lease.Reason(r.Text()), r.Text(), r.Text(), r.Text(), r.Text()
	e.resources, e.superseded = r.Texts(), superseded
	return e
}

// history stores the most recently ended leases. Each has a position, a number that rises by one with each lease.
// Positions are not replicated, and can differ between nodes.
type history struct {
	records    packed.Queue
	successors []lease.Token // for each ended lease, the next token granted on one of its resources, or 0
	first      uint64        // position of the oldest record
	size       int64         // estimated bytes
	scratch    []byte

	// byToken finds an ended lease by its token. Its values, like those of latest, hold the lease's position in records
	// and how many resources the lease had.
	byToken packed.Map
	latest  packed.Map // by resource: its last ended lease, until the resource is granted again
}

func (h *history) len() int { return h.records.Len() }

func (h *history) has(token lease.Token) bool {
	_, ok := h.byToken.Get(tokenKey(token))
	return ok
}

func (h *history) get(token lease.Token) (endedLease, bool) {
	found, ok := h.byToken.Get(tokenKey(token))
	if !ok {
		return endedLease{}, false
	}
	return h.at(found.Uint()), true
}

func (h *history) at(position uint64) endedLease {
	for record := range h.records.From(func(r packed.Record) bool { return r.Uint() >= position }) {
		return unpackEnded(record, h.successors[position-h.first])
	}
	panic("fsm: a history index refers to a missing record")
}

func (h *history) add(e *endedLease) {
	position := h.first + uint64(h.len())
	h.scratch = e.pack(h.scratch[:0], position)
	h.records.Push(h.scratch)
	h.successors = append(h.successors, e.superseded)
	h.size += e.bytes()

	value := binary.AppendUvarint(binary.AppendUvarint(h.scratch[:0], position), uint64(len(e.resources)))
	h.byToken.Set(tokenKey(e.token), value)
	for _, name := range e.resources {
		if e.superseded == 0 {
			h.latest.Set(name, value)
		} else {
			// h.latest lists only resources that have not been granted since their last lease ended, and this resource
			// has been. Remove any entry for an earlier lease, which a restore can leave behind.
			h.latest.Delete(name)
		}
	}
}

func (h *history) dropOldest() {
	e := unpackEnded(h.records.Pop(), h.successors[0])
	h.byToken.Delete(tokenKey(e.token))
	if e.superseded == 0 {
		h.unlink(h.first, e.resources)
	}
	h.first, h.successors = h.first+1, h.successors[1:]
	h.size -= e.bytes()
}

// unlink removes from the index h.latest those of the resources that point to the ended lease at position.
func (h *history) unlink(position uint64, resources []string) {
	for _, name := range resources {
		if found, ok := h.latest.Get(name); ok && found.Uint() == position {
			h.latest.Delete(name)
		}
	}
}

// supersede records a new token as the successor of the resource's previous lease.
func (h *history) supersede(resource string, token lease.Token) {
	found, ok := h.latest.Delete(resource)
	if !ok {
		return
	}
	position, resources := found.Uint(), found.Uint()
	h.successors[position-h.first] = token
	if resources > 1 {
		h.unlink(position, h.at(position).resources)
	}
}

// historyView reads the history, oldest lease first.
type historyView struct {
	records    packed.QueueView
	successors []lease.Token
}

// view returns a view that is valid until the history changes.
func (h *history) view() historyView { return historyView{h.records.QueueView, h.successors} }

// freeze returns a view that stays the same when the history changes.
func (h *history) freeze() historyView {
	return historyView{h.records.Freeze(), slices.Clone(h.successors)}
}

func (v historyView) all() iter.Seq[endedLease] {
	return v.matching(func(packed.Record) bool { return true })
}

func (v historyView) ofResource(name string) iter.Seq[endedLease] {
	return v.matching(func(r packed.Record) bool {
		return strings.Contains(string(r), name) && slices.Contains(unpackEnded(r, 0).resources, name)
	})
}

// mentioning yields the leases that have text in a resource's name. It may also yield leases that have text in another
// field.
func (v historyView) mentioning(text string) iter.Seq[endedLease] {
	return v.matching(func(r packed.Record) bool { return strings.Contains(string(r), text) })
}

func (v historyView) ofRequests(wanted func(lease.RequestID) bool) iter.Seq[endedLease] {
	return v.matching(func(r packed.Record) bool {
		r.Uint() // the position
		return wanted(unpackID(&r))
	})
}

func (v historyView) matching(matches func(packed.Record) bool) iter.Seq[endedLease] {
	return func(yield func(endedLease) bool) {
		i := 0
		for record := range v.records.All() {
			if matches(record) && !yield(unpackEnded(record, v.successors[i])) {
				return
			}
			i++
		}
	}
}
