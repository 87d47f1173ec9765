package fsm

import (
	"github.com/tidwall/btree"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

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

func (s *State) endEntry() {
	s.events.flush()
	s.entry = entryEffects{}
}
