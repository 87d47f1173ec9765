package fsm

import (
	"cmp"
	"encoding/binary"

	"github.com/tidwall/btree"

	"github.com/highwater/highwater/lease"
)

func tree[T any](compare func(a, b T) int) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(func(a, b T) bool { return compare(a, b) < 0 }, btree.Options{NoLocks: true})
}

// expiry orders records by deadline. The ID is a lease's token, a waiter's arrival number or a session's ID.
type expiry[ID cmp.Ordered] struct {
	deadline int64
	id       ID
}

func (e expiry[ID]) compare(f expiry[ID]) int {
	return cmp.Or(cmp.Compare(e.deadline, f.deadline), cmp.Compare(e.id, f.id))
}

func (w *waiter) expiry() expiry[uint64]       { return expiry[uint64]{w.deadline, w.arrival} }
func (m *minHold) expiry() expiry[lease.Token] { return expiry[lease.Token]{m.until, m.token} }
func (sess *session) expiry() expiry[string]   { return expiry[string]{sess.deadline, sess.id.String()} }

// delayExpiry orders lock delays by their end.
type delayExpiry struct {
	until    int64
	token    lease.Token
	resource string
}

func (e delayExpiry) compare(f delayExpiry) int {
	return cmp.Or(cmp.Compare(e.until, f.until), cmp.Compare(e.token, f.token), cmp.Compare(e.resource, f.resource))
}

// requestRef refers to the waiter or the lease of a request. Exactly one field is set.
type requestRef struct {
	arrival uint64
	token   lease.Token
}

// queueEntry is a waiter's entry in one queue.
type queueEntry struct {
	resource string
	arrival  uint64
}

func (a queueEntry) compare(b queueEntry) int {
	return cmp.Or(cmp.Compare(a.resource, b.resource), cmp.Compare(a.arrival, b.arrival))
}

// poolEntry indexes a pool's waiters by their limit, the number of slots that each may use. A search for the first
// waiter for a slot can thus skip those whose limit excludes that slot.
type poolEntry struct {
	pool    string
	limit   int
	arrival uint64
}

func (a poolEntry) compare(b poolEntry) int {
	return cmp.Or(cmp.Compare(a.pool, b.pool), cmp.Compare(a.limit, b.limit), cmp.Compare(a.arrival, b.arrival))
}

func (w *waiter) poolEntry() poolEntry { return poolEntry{w.resources[0], int(w.limit), w.arrival} }

// slot is a resource of the form POOL/N.
type slot struct {
	pool   string
	number int
	name   string
}

func (a slot) compare(b slot) int {
	return cmp.Or(cmp.Compare(a.pool, b.pool), cmp.Compare(a.number, b.number))
}

// Kinds of a session's members.
const (
	memberLease  = iota // identified by its token
	memberWaiter        // identified by its arrival
)

func memberKey(id lease.SessionID, kind byte, n uint64) string {
	key := append(make([]byte, 0, 32), id[:]...)
	return string(binary.BigEndian.AppendUint64(append(key, kind), n))
}
