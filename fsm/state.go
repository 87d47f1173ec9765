package fsm

import (
	"github.com/tidwall/btree"

	"github.com/highwater/highwater/fsm/internal/packed"
	"github.com/highwater/highwater/lease"
)

// State is the replicated state. It is pure: the same entries give the same bytes on every node. It is not safe for
// concurrent use; [Machine] is.
//
// Snapshots share the state's records, such as sessions and waiters. So never modify a record: replace it with a
// changed copy.
type State struct {
	scalars
	leases     leaseTable
	sessions   btree.Map[string, *session]  // by ID as text
	delays     btree.Map[string, lockDelay] // by resource
	minHolds   btree.Map[lease.Token, *minHold]
	waiters    btree.Map[uint64, *waiter]  // by arrival
	sequences  btree.Map[string, sequence] // by name
	frozen     int                         // how many sequences are frozen
	creators   btree.Map[string, string]   // by sequence: the name of the API key that created it
	tombstones btree.Map[uint64, sequence] // deleted sequences, by nameHash
	keys       keyTable
	history    history
	events     eventLog
	staged     *stagedRestore // nil unless a restore is in progress

	// Indexes. They are derived from the tables above, and are not in snapshots.
	requests     btree.Map[string, requestRef] // by request ID: waiters, and leases whose indexedByRequest is set
	queues       *btree.BTreeG[queueEntry]
	queueLengths btree.Map[string, int] // the number of waiters, by queue name; empty queues are absent
	poolEntries  *btree.BTreeG[poolEntry]
	freedSlots   *btree.BTreeG[slot] // slots of pools that the current entry has freed, and that a waiter could take
	// members has each session's leases and waiters, as keys without values; see memberKey.
	members         packed.Map
	minHoldOf       btree.Map[string, *minHold] // by resource
	sessionExpiries *btree.BTreeG[expiry[string]]
	delayExpiries   *btree.BTreeG[delayExpiry]
	minHoldExpiries *btree.BTreeG[expiry[lease.Token]]
	waitExpiries    *btree.BTreeG[expiry[uint64]]
	usage           ledger

	entry  entryEffects
	limits limits
}

// entryEffects collects the effects of the entry that is being applied. It is zero between entries.
type entryEffects struct {
	wall      int64  // the leader's wall clock, Unix ms
	v1        bool   // the entry has format version 1, and so records no events and no history
	lastEvent uint32 // the number of the entry's last event
	settled   []Settled
	freed     []string                // resources whose first waiters may be grantable
	happened  map[lease.EventType]int // event counts
}

// New returns the state of an empty cluster.
func New() *State {
	return &State{
		level:           1,
		queues:          tree(queueEntry.compare),
		sessionExpiries: tree(expiry[string].compare),
		delayExpiries:   tree(delayExpiry.compare),
		waitExpiries:    tree(expiry[uint64].compare),
		minHoldExpiries: tree(expiry[lease.Token].compare),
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
