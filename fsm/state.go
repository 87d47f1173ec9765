package fsm

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/tidwall/btree"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// ErrUnknown is wrapped by the errors of Apply and ReadSnapshot for a version
// or a kind that this binary does not know. The node must stop: an entry that
// one replica skips is a replica that differs.
var ErrUnknown = errors.New("not supported by this version of highwater")

// State is the whole replicated state. It is pure: it reads no clock, draws no
// randomness, does no I/O and starts no goroutine, and the same entries give
// the same bytes on every node. It is not safe for concurrent use; Machine is.
//
// Its records are immutable, since snapshots share them: a change makes a new one.
type State struct {
	scalars
	leases    leaseTable
	sessions  btree.Map[string, *session]  // by id as text
	delays    btree.Map[string, lockDelay] // vacant resources
	waiters   btree.Map[uint64, *waiter]   // by arrival
	sequences btree.Map[string, sequence]  // by name
	keys      keyTable
	history   history
	events    eventLog

	creators   btree.Map[string, string]   // API key names, by sequence
	tombstones btree.Map[uint64, sequence] // deleted sequences, by nameHash

	minHolds btree.Map[lease.Token, *minHold]

	// What follows from the above, and is not in a snapshot.
	requests        btree.Map[string, requestRef] // of waiters, and of leases that came out of a queue
	queues          *btree.BTreeG[queueEntry]
	queueLengths    btree.Map[string, int] // of queues; no entry for an empty one
	members         packed.Map             // keys only: see memberKey
	sessionExpiries *btree.BTreeG[namedExpiry]
	delayExpiries   *btree.BTreeG[delayExpiry]
	waitExpiries    *btree.BTreeG[expiry]       // by arrival
	minHoldOf       btree.Map[string, *minHold] // by resource
	minHoldExpiries *btree.BTreeG[expiry]       // by token
	poolEntries     *btree.BTreeG[poolEntry]
	freedSlots      *btree.BTreeG[slot] // those of turn.freed that pools wait for
	usage           ledger

	staged *stagedRestore // chunks of a restore; nil without one

	entry  entryEffects
	limits limits
}

// scalars are the single values of the state.
type scalars struct {
	index      uint64 // last applied entry
	digest     uint64
	now        int64 // authority time, ms
	floorSet   bool
	floor      lease.Token
	counter    lease.Token // last token issued, or the floor
	grantsFrom int64       // authority time, ms
	rateFrom   lease.Token // what the rate rule counts from, since grantsFrom
	generation lease.Generation
	arrivals   uint64 // waiters so far: the last one's arrival
	endings    uint64 // ended leases so far: the last one's order
	// dropped is the last event that is not kept any more, or zero.
	dropped lease.EventID
	// stalled: a waiter could be granted but for a limit that passes.
	stalled bool
	level   int   // feature level
	budget  int64 // see SetBudget
	// unprotected is the reason of the last MarkUnprotected that still applies.
	unprotected string
}

// entryEffects is what one entry is about to tell. It is empty between entries.
type entryEffects struct {
	wall      int64
	v1        bool   // the entry is of the first version
	lastEvent uint32 // number of the last event of the entry
	settled   []Settled
	freed     []string // resources whose queues may have a turn
	// happened counts the events of the entry by their types.
	happened map[lease.EventType]int
}

// limits of the state. They are part of what an entry does, and so change only
// with a new feature level.
type limits struct {
	leases, sequences, waiters, queue, sessions, keys, responses, history, events int
}

var defaultLimits = limits{
	leases:    10_000_000,
	sequences: 100_000,
	waiters:   100_000,
	queue:     10_000, // waiters of one resource
	sessions:  100_000,
	keys:      4_000_000,
	responses: 1 << 30,
	history:   lease.MaxHistory,
	events:    lease.MaxEvents,
}

// New returns the state of an empty cluster.
func New() *State {
	return &State{
		scalars:         scalars{level: 1},
		queues:          tree(queueEntry.compare),
		sessionExpiries: tree(namedExpiry.compare),
		delayExpiries:   tree(delayExpiry.compare),
		waitExpiries:    tree(expiry.compare),
		minHoldExpiries: tree(expiry.compare),
		poolEntries:     tree(poolEntry.compare),
		freedSlots:      tree(slot.compare),
		limits:          defaultLimits,
		usage:           ledger{byOwner: map[string]*Usage{}},
	}
}

func tree[T any](compare func(a, b T) int) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(func(a, b T) bool { return compare(a, b) < 0 }, btree.Options{NoLocks: true})
}

// expiry is when something ends if nothing comes between: a lease by its token, a
// wait by its arrival.
type expiry struct {
	deadline int64
	id       uint64
}

func (e expiry) compare(f expiry) int {
	return cmp.Or(cmp.Compare(e.deadline, f.deadline), cmp.Compare(e.id, f.id))
}

// namedExpiry is the end of what has a name.
type namedExpiry struct {
	deadline int64
	id       string
}

func (e namedExpiry) compare(f namedExpiry) int {
	return cmp.Or(cmp.Compare(e.deadline, f.deadline), cmp.Compare(e.id, f.id))
}

// Outcome is what one log entry did.
type Outcome struct {
	// Void: the entry was stamped for another term than it was stored under,
	// so it changed nothing, not even time. Results is empty.
	Void bool
	// Term is the Raft term that the entry was stored under.
	Term uint64
	// Now is the authority time after the entry, in milliseconds.
	Now int64
	// Results has one element for each command, in order.
	Results []Result
	// Settled are the waits that the entry has ended, in order. Every node
	// applies every entry, so the one that holds the client finds it here.
	Settled []Settled
	// Happened counts the events of the entry by their types. It is nil if there are none.
	Happened map[lease.EventType]int
}

// Apply executes one committed log entry: its index, the Raft term that it was
// stored under, and its bytes. An error means that the node must stop; the
// state is then as it was before, since an entry is understood as a whole
// before it changes anything.
func (s *State) Apply(index, term uint64, data []byte) (Outcome, error) {
	if index <= s.index {
		return Outcome{}, fmt.Errorf("log entry %d: comes after entry %d, and indexes must rise", index, s.index)
	}
	e, err := decodeEntry(data)
	if err != nil {
		return Outcome{}, fmt.Errorf("log entry %d: %w", index, err)
	}
	s.digest = rollDigest(s.digest, index, term, data)
	s.index = index

	out := Outcome{Term: term}
	switch {
	case e.kind == entryLead:
	case e.term != term:
		out.Void = true
	default:
		s.entry = entryEffects{wall: e.wall, v1: e.v1}
		s.advance(e.now)
		out.Results = makeList[Result](len(e.commands))
		for i, c := range e.commands {
			out.Results[i] = s.execute(c)
			s.grantWaiters()
		}
		out.Settled, out.Happened = s.entry.settled, s.entry.happened
		s.endEntry()
	}
	out.Now = s.now
	if s.level >= levelEffects {
		s.digestEffects(&out)
	}
	return out, nil
}

func (s *State) endEntry() {
	s.events.flush()
	s.entry = entryEffects{}
}

// advance moves time forward, never back, ends what has come to its end, and
// grants what that has freed.
//
// At its deadline itself a thing is live: times are whole milliseconds, rounded
// down, and what began late in its millisecond would end up to one too early.
func (s *State) advance(now int64) {
	before := s.second()
	s.now = max(s.now, now)
	if s.second() != before {
		s.retryStalled()
	}
	for e, ok := s.sessionExpiries.Min(); ok && e.deadline < s.now; e, ok = s.sessionExpiries.Min() {
		sess, _ := s.sessions.Get(e.id)
		s.endSession(sess, lease.ReasonExpired)
	}
	for e, ok := s.leases.nextExpiry(); ok && e.deadline < s.now; e, ok = s.leases.nextExpiry() {
		h, _ := s.leases.get(lease.Token(e.id))
		s.endLease(&h, lease.ReasonExpired, "", "")
	}
	for e, ok := s.delayExpiries.Min(); ok && e.until < s.now; e, ok = s.delayExpiries.Min() {
		s.delayExpiries.Delete(e)
		s.delays.Delete(e.resource)
		s.markFreed(e.resource)
	}
	for e, ok := s.minHoldExpiries.Min(); ok && e.deadline < s.now; e, ok = s.minHoldExpiries.Min() {
		m, _ := s.minHolds.Get(lease.Token(e.id))
		s.endMinHold(m)
	}
	for e, ok := s.waitExpiries.Min(); ok && e.deadline < s.now; e, ok = s.waitExpiries.Min() {
		w, _ := s.waiters.Get(e.id)
		s.expireWait(w)
	}
	if s.staged != nil && s.staged.until < s.now {
		s.staged = nil
	}
	for k, ok := s.keys.popExpired(s.now); ok; k, ok = s.keys.popExpired(s.now) {
		s.usage.refund(k.owner, k.usage())
	}
	s.grantWaiters()
}

// Info is the part of the state that leadership and status work with.
type Info struct {
	Index      uint64 // last applied entry
	Level      int    // feature level
	Now        int64  // authority time, ms
	FloorSet   bool
	Floor      lease.Token
	LastToken  lease.Token
	GrantsFrom int64 // authority time, ms, from which acquire and next are served
	// Deadline is the authority time, ms, at which something ends or grants
	// start; valid if Live.
	Deadline  int64
	Live      bool
	Leases    int // resources that are held
	Waiters   int
	Sessions  int
	Keys      int // idempotency keys that are kept
	Sequences int
	// Size is the estimated memory of the state without history and events, in bytes. Capacity is its limit,
	// which follows from Budget (see SetBudget). Both are zero if there is none.
	Size, Capacity, Budget int64
	// Position is the present end of the events; its generation is zero before
	// there is a floor.
	Position lease.EventID
	// Digest is a rolling hash over every entry applied (index, term, bytes) and, from
	// feature level 3, its effects: equal on all nodes that are at the same index.
	Digest uint64
	// Ceiling is the rate limit: no token, and no value of a sequence without an explicit start, is above it.
	Ceiling lease.Token
	// Unprotected is why tokens were not raised after a possible rollback of storage, or empty.
	Unprotected string
}

// Info returns the state's figures.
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
			at(expires + 1) // or an idle cluster would stay full
		}
	}
	if s.now < s.grantsFrom {
		at(s.grantsFrom)
	}
	return i
}
