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
	figures
	leases    leaseTable
	sessions  btree.Map[string, *session] // by id as text
	delays    btree.Map[string, delay]    // vacant resources
	waiters   btree.Map[uint64, *waiter]  // by arrival
	sequences btree.Map[string, sequence] // by name
	keys      keyTable
	history   history
	events    eventLog

	creators   btree.Map[string, string]   // API key names, by sequence
	tombstones btree.Map[uint64, sequence] // deleted sequences, by nameHash

	minHolds btree.Map[lease.Token, *minHold]

	// What follows from the above, and is not in a snapshot.
	requests    btree.Map[string, place] // of waiters, and of leases that came out of a queue
	queues      *btree.BTreeG[seat]
	lengths     btree.Map[string, int] // of queues; no entry for an empty one
	members     packed.Map             // keys only: see memberKey
	sessionEnds *btree.BTreeG[named]
	delayEnds   *btree.BTreeG[delayEnd]
	waitEnds    *btree.BTreeG[end]          // by arrival
	minHoldOf   btree.Map[string, *minHold] // by resource
	minHoldEnds *btree.BTreeG[end]          // by token
	poolSeats   *btree.BTreeG[poolSeat]
	freedSlots  *btree.BTreeG[slot] // those of turn.freed that pools wait for
	usage       ledger

	staged *staged // chunks of a restore; nil without one

	turn   turn
	limits limits
}

// figures are the single values of the state.
type figures struct {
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

// turn is what one entry is about to tell. It is empty between entries.
type turn struct {
	wall    int64
	first   bool   // the entry is of the first version
	event   uint32 // number of the last event of the entry
	settled []Settled
	freed   []string // resources whose queues may have a turn
	// happened counts the events of the entry by their types.
	happened map[lease.EventType]int
}

// limits of the state. They are part of what an entry does, and so change only
// with a new feature level.
type limits struct {
	leases, sequences, waiters, queue, sessions, keys, answers, history, events int
}

var stated = limits{
	leases:    10_000_000,
	sequences: 100_000,
	waiters:   100_000,
	queue:     10_000, // waiters of one resource
	sessions:  100_000,
	keys:      4_000_000,
	answers:   1 << 30,
	history:   lease.MaxHistory,
	events:    lease.MaxEvents,
}

// New returns the state of an empty cluster.
func New() *State {
	return &State{
		figures:     figures{level: 1},
		queues:      tree(seat.compare),
		sessionEnds: tree(named.compare),
		delayEnds:   tree(delayEnd.compare),
		waitEnds:    tree(end.compare),
		minHoldEnds: tree(end.compare),
		poolSeats:   tree(poolSeat.compare),
		freedSlots:  tree(slot.compare),
		limits:      stated,
		usage:       ledger{byOwner: map[string]*Usage{}},
	}
}

func tree[T any](compare func(a, b T) int) *btree.BTreeG[T] {
	return btree.NewBTreeGOptions(func(a, b T) bool { return compare(a, b) < 0 }, btree.Options{NoLocks: true})
}

// end is when something ends if nothing comes between: a lease by its token, a
// wait by its arrival.
type end struct {
	deadline int64
	n        uint64
}

func (e end) compare(f end) int {
	return cmp.Or(cmp.Compare(e.deadline, f.deadline), cmp.Compare(e.n, f.n))
}

// named is the end of what has a name.
type named struct {
	deadline int64
	name     string
}

func (e named) compare(f named) int {
	return cmp.Or(cmp.Compare(e.deadline, f.deadline), cmp.Compare(e.name, f.name))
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
		s.turn = turn{wall: e.wall, first: e.first}
		s.advance(e.now)
		out.Results = makeList[Result](len(e.commands))
		for i, c := range e.commands {
			out.Results[i] = s.execute(c)
			s.grantWaiters()
		}
		out.Settled, out.Happened = s.turn.settled, s.turn.happened
		s.endTurn()
	}
	out.Now = s.now
	if s.level >= levelEffects {
		s.digestEffects(&out)
	}
	return out, nil
}

func (s *State) endTurn() {
	s.events.flush()
	s.turn = turn{}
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
	for e, ok := s.sessionEnds.Min(); ok && e.deadline < s.now; e, ok = s.sessionEnds.Min() {
		gone, _ := s.sessions.Get(e.name)
		s.endSession(gone, lease.ReasonExpired)
	}
	for e, ok := s.leases.nextEnd(); ok && e.deadline < s.now; e, ok = s.leases.nextEnd() {
		h, _ := s.leases.get(lease.Token(e.n))
		s.endLease(&h, lease.ReasonExpired, "", "")
	}
	for e, ok := s.delayEnds.Min(); ok && e.until < s.now; e, ok = s.delayEnds.Min() {
		s.delayEnds.Delete(e)
		s.delays.Delete(e.resource)
		s.free(e.resource)
	}
	for e, ok := s.minHoldEnds.Min(); ok && e.deadline < s.now; e, ok = s.minHoldEnds.Min() {
		m, _ := s.minHolds.Get(lease.Token(e.n))
		s.endMinHold(m)
	}
	for e, ok := s.waitEnds.Min(); ok && e.deadline < s.now; e, ok = s.waitEnds.Min() {
		w, _ := s.waiters.Get(e.n)
		s.stopWaiting(w)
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
	if e, ok := s.sessionEnds.Min(); ok {
		at(e.deadline + 1)
	}
	if e, ok := s.leases.nextEnd(); ok {
		at(e.deadline + 1)
	}
	if e, ok := s.delayEnds.Min(); ok {
		at(e.until + 1)
	}
	if e, ok := s.minHoldEnds.Min(); ok {
		at(e.deadline + 1)
	}
	if e, ok := s.waitEnds.Min(); ok {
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
