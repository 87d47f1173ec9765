package fsm

import (
	"encoding/binary"
	"iter"
	"strings"

	"github.com/tidwall/btree"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// leaseTable stores the live leases. Reading one returns a copy.
type leaseTable struct {
	byToken    packed.Map                  // each encoded liveLease, by its token
	byResource packed.Map                  // the token of each held resource
	byDeadline packed.Map                  // a set of deadlineKey values; omits leases on a session
	heldSlots  btree.Map[string, *slotSet] // a cache of each pool's held slots; see cacheSlot
	scratch    []byte
}

// tokenKey and the other keys of packed maps are big-endian, so that they sort as numbers.
func tokenKey(token lease.Token) string {
	var key [8]byte
	binary.BigEndian.PutUint64(key[:], uint64(token))
	return string(key[:])
}

func (h *liveLease) deadlineKey() string {
	var key [16]byte
	binary.BigEndian.PutUint64(key[:], uint64(h.deadline))
	binary.BigEndian.PutUint64(key[8:], uint64(h.token))
	return string(key[:])
}

// resources returns the number of resources that are held.
func (t *leaseTable) resources() int { return t.byResource.Len() }

func (t *leaseTable) get(token lease.Token) (h liveLease, ok bool) {
	record, ok := t.byToken.Get(tokenKey(token))
	if ok {
		h.unpack(token, record)
	}
	return h, ok
}

// resourcesOf returns the resources of a lease, which must be live.
func (t *leaseTable) resourcesOf(token lease.Token) []string {
	record, _ := t.byToken.Get(tokenKey(token))
	return record.Texts()
}

func (t *leaseTable) has(token lease.Token) bool {
	_, ok := t.byToken.Get(tokenKey(token))
	return ok
}

func (t *leaseTable) tokenOf(resource string) (lease.Token, bool) {
	record, ok := t.byResource.Get(resource)
	if !ok {
		return 0, false
	}
	return lease.Token(record.Uint()), true
}

// ascend visits the held resources in order, starting at from.
func (t *leaseTable) ascend(from string, visit func(string, lease.Token) bool) {
	for resource, record := range t.byResource.From(from) {
		if !visit(string(resource), lease.Token(record.Uint())) {
			return
		}
	}
}

// nextExpiry returns the earliest deadline, with the lowest token that has it.
func (t *leaseTable) nextExpiry() (e expiry[lease.Token], ok bool) {
	if t.byDeadline.Len() == 0 {
		return e, false
	}
	key := t.byDeadline.AppendMin(make([]byte, 0, 16))
	e.deadline, e.id = int64(binary.BigEndian.Uint64(key)), lease.Token(binary.BigEndian.Uint64(key[8:]))
	return e, true
}

func (t *leaseTable) add(h *liveLease) {
	t.update(h)
	t.scratch = binary.AppendUvarint(t.scratch[:0], uint64(h.token))
	for _, name := range h.resources {
		t.byResource.Set(name, t.scratch)
	}
	if !h.onSession() {
		t.byDeadline.Set(h.deadlineKey(), nil)
	}
}

// update stores a change that affects no index.
func (t *leaseTable) update(h *liveLease) {
	t.scratch = h.pack(t.scratch[:0])
	t.byToken.Set(tokenKey(h.token), t.scratch)
}

// extend gives h a new TTL and deadline.
func (t *leaseTable) extend(h *liveLease, ttl, deadline int64) {
	t.byDeadline.Delete(h.deadlineKey())
	h.ttl, h.deadline = ttl, deadline
	t.byDeadline.Set(h.deadlineKey(), nil)
	t.update(h)
}

func (t *leaseTable) remove(h *liveLease) {
	t.byToken.Delete(tokenKey(h.token))
	for _, name := range h.resources {
		t.byResource.Delete(name)
		t.uncacheSlot(name)
	}
	if !h.onSession() {
		t.byDeadline.Delete(h.deadlineKey())
	}
}

// leaseBuilder fills a leaseTable from a snapshot.
type leaseBuilder struct {
	byToken, byResource, byDeadline packed.Builder
	scratch                         []byte
}

// add adds a lease. It reports false if one of the resources is already held.
func (b *leaseBuilder) add(h *liveLease) bool {
	b.scratch = h.pack(b.scratch[:0])
	b.byToken.Add(tokenKey(h.token), b.scratch)
	if !h.onSession() {
		b.byDeadline.Add(h.deadlineKey(), nil)
	}
	token := binary.AppendUvarint(b.scratch[:0], uint64(h.token))
	for _, name := range h.resources {
		if !b.byResource.Add(name, token) {
			return false
		}
	}
	return true
}

func (b *leaseBuilder) table() leaseTable {
	return leaseTable{byToken: b.byToken.Map(), byResource: b.byResource.Map(), byDeadline: b.byDeadline.Map()}
}

// leasesIn iterates over a view of leaseTable.byToken. Each lease is valid only until the next lease is yielded.
func leasesIn(records packed.MapView) iter.Seq[*liveLease] {
	return func(yield func(*liveLease) bool) {
		var h liveLease
		for key, record := range records.From("") {
			h.unpack(lease.Token(binary.BigEndian.Uint64(key)), record)
			if !yield(&h) {
				return
			}
		}
	}
}

func (h *liveLease) pack(b []byte) []byte {
	b = writer(b).resources(h.resources)
	for _, text := range [...]string{h.holder, h.metadata, h.node, h.owner, h.key} {
		b = appendText(b, text)
	}
	for _, n := range [...]int64{h.ttl, h.lockDelay, h.deadline, h.granted, h.waited} {
		b = binary.AppendVarint(b, n)
	}
	return appendBool(packID(packID(b, h.request), h.session), h.indexedByRequest)
}

func (h *liveLease) unpack(token lease.Token, r packed.Record) {
	h.token, h.resources = token, r.Texts()
	h.holder, h.metadata, h.node, h.owner, h.key = r.Text(), r.Text(), r.Text(), r.Text(), r.Text()
	h.ttl, h.lockDelay, h.deadline, h.granted, h.waited = r.Int(), r.Int(), r.Int(), r.Int(), r.Int()
	h.request, h.session, h.indexedByRequest = unpackID(&r), unpackID(&r), r.Uint() == 1
}

// packID appends an ID to b. A zero ID takes one byte.
func packID(b []byte, id [16]byte) []byte {
	if id == [16]byte{} {
		return append(b, 0)
	}
	return appendText(b, id[:])
}

func unpackID(r *packed.Record) (id [16]byte) {
	copy(id[:], r.Text())
	return id
}

// slotSet has one bit for each slot of a pool.
type slotSet [lease.MaxLimit / 64]uint64

// minCachedSlot is the lowest slot number that the cache of held slots records. Small pools are quick to search without
// a cache.
const minCachedSlot = 8

// cacheSlot records that a slot is held, so that searches skip it. The cache may lack any slot and never affects a
// result. An exact index would cost memory for every plain lease whose name ends in a number.
func (t *leaseTable) cacheSlot(pool string, number int) {
	if number < minCachedSlot {
		return
	}
	set, ok := t.heldSlots.Get(pool)
	if !ok {
		set = new(slotSet)
		t.heldSlots.Set(strings.Clone(pool), set)
	}
	set[number/64] |= 1 << (number % 64)
}

// uncacheSlot removes a slot from the cache of held slots. It must be called for each resource whose lease ends.
func (t *leaseTable) uncacheSlot(name string) {
	if t.heldSlots.Len() == 0 {
		return
	}
	pool, number, _ := lease.SplitSlot(name)
	if set, ok := t.heldSlots.Get(pool); ok {
		set[number/64] &^= 1 << (number % 64)
		if *set == (slotSet{}) {
			t.heldSlots.Delete(pool)
		}
	}
}

// uncachedSlots yields the number and name of each slot in [from, to), except those that are cached as held.
func (t *leaseTable) uncachedSlots(pool string, from, to int) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		set, cached := t.heldSlots.Get(pool)
		for number := from; number < to; number++ {
			if cached && set[number/64]&(1<<(number%64)) != 0 {
				continue
			}
			if !yield(number, lease.SlotName(pool, number)) {
				return
			}
		}
	}
}
