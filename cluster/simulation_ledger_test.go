package cluster

import (
	"cmp"
	"hash/crc32"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// ledger is the simulator's own record of which entries each disk has, and of the order in which nodes applied them.
// The applied entries form a tree, which has one branch until a volume goes back. From that it knows exactly what a
// rollback may lose, without asking the nodes.
type ledger struct {
	search *search

	mu       sync.Mutex
	entries  map[entryID]*ledgerEntry
	byDigest map[uint64]*ledgerEntry // the applied ones
	disks    map[string]diskContents
	applied  map[*process]*ledgerEntry // the last of each
	leaders  map[uint64]election       // by term
	newest   *ledgerEntry              // the last to be applied for the first time
	latest   *ledgerEntry              // the last to be acknowledged
	// durable is the last acknowledged entry that no rollback has taken from a majority. It must never be lost.
	durable *ledgerEntry
	losses  []loss
	former  []formerDisk
	started []*process
	// reachable are processes that restored nodes must not outvote, if they have every acknowledged entry.
	reachable []*process
}

// election is the start of a term.
type election struct {
	process *process          // the winner
	at      int64             // on the history's clock; the terms of two branches do not show their order
	exited  map[*process]bool // former leaders that had no chance to win instead
}

// entryID includes the data, because restored nodes can use an index and a term again.
type entryID struct {
	index, term uint64
	checksum    uint32
}

// ledgerEntry is a log entry of any branch. Raft's own entries are never applied.
type ledgerEntry struct {
	entryID
	previous     *ledgerEntry    // in the log
	storedBy     map[string]bool // at any time
	committed    bool
	acknowledged int64 // when a serving leader responded with its results, or 0
	warned       bool  // by that leader; see warnsOfClocks

	appliedBy string       // first; the rest is set with it
	parent    *ledgerEntry // the entry that was applied before it
	info      fsm.Info
}

// diskContents are the entries in a node's log or snapshot, by index.
type diskContents map[uint64]*ledgerEntry

// formerDisk is what a node's disk had until a rollback.
type formerDisk struct {
	name     string
	contents diskContents
	until    time.Time
}

// before returns the last entry before an index, or nil. A disk lacks a configuration that ends its snapshot.
func (d diskContents) before(index uint64) (e *ledgerEntry) {
	for ; index > 0 && e == nil; index-- {
		e = d[index-1]
	}
	return e
}

// loss is a change of branch: acknowledged entries are missing from the next one to be acknowledged.
type loss struct {
	lastOld, firstNew int64       // the times of the two acknowledgements
	floor             lease.Token // of the new branch
	clocks            excuse      // why any token may repeat, or ""
	inherited         excuse      // why tokens up to floor may repeat, or ""
}

func newLedger(s *search) *ledger {
	return &ledger{
		search: s, entries: map[entryID]*ledgerEntry{}, byDigest: map[uint64]*ledgerEntry{},
		disks: map[string]diskContents{}, applied: map[*process]*ledgerEntry{}, leaders: map[uint64]election{},
	}
}

// includes reports whether an entry is other, or was applied after it. nil is the empty state.
func (e *ledgerEntry) includes(other *ledgerEntry) bool {
	for e != nil && other != nil && e.index > other.index {
		e = e.parent
	}
	return other == nil || e == other
}

// commit marks an entry, which may be nil, and all before it as committed.
func (e *ledgerEntry) commit() {
	for ; e != nil && !e.committed; e = e.previous {
		e.committed = true
	}
}

// noteCommit records a node's commit index, which may be that of one of Raft's own entries.
func (l *ledger) noteCommit(name string, index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disks[name][index].commit()
}

// noteEnd records the last commit index of a process. The node may have stored it without a write that checkRaft sees.
func (l *ledger) noteEnd(p *process) {
	if n := p.node.Load(); n != nil && n.raft.Load() != nil {
		l.noteCommit(p.name, n.raft.Load().CommitIndex())
	}
}

// store records a completed write of the log, which replaces any later entries.
func (l *ledger) store(name string, entries []*raft.Log) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.disks[name] == nil {
		l.disks[name] = diskContents{}
	}
	maps.DeleteFunc(l.disks[name], func(index uint64, _ *ledgerEntry) bool { return index >= entries[0].Index })
	for _, entry := range entries {
		id := entryID{entry.Index, entry.Term, crc32.ChecksumIEEE(entry.Data)}
		if l.entries[id] == nil {
			l.entries[id] = &ledgerEntry{entryID: id, previous: l.disks[name].before(id.index), storedBy: map[string]bool{}}
		}
		l.entries[id].storedBy[name], l.disks[name][id.index] = true, l.entries[id]
	}
}

// apply checks the state of a process after an entry or a snapshot. An entry must give the same state everywhere, which
// it does not if it follows entries of another branch.
//
// snapshot is the snapshot's last entry, or zero. That can be a barrier, which the state does not show.
func (l *ledger) apply(p *process, info fsm.Info, snapshot member.Entry) {
	s := l.search
	if info.Index == 0 || s.corrupted(p.name) { // a state that was made wrong is exempt, but must not spread
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	e, known := l.disks[p.name][info.Index], l.byDigest[info.Digest]
	end := cmp.Or(l.entries[entryID{index: snapshot.Index, term: snapshot.Term}], known)
	if known != nil && (known != e || l.disks[p.name][end.index] != end) { // from a snapshot
		if n := p.node.Load(); n != nil && n.raft.Load() != nil {
			s.slot(p.name).installing = &installation{p, l.disks[p.name]}
		}
		e, l.disks[p.name] = known, diskContents{}
		for ; end != nil && end.index > known.index; end = end.previous {
			l.disks[p.name][end.index] = end
		}
		for ; known != nil; known = known.previous {
			l.disks[p.name][known.index] = known
		}
	}
	e.commit()
	switch {
	case e == nil:
		s.violate("digest", "no entry explains the state of %s\n\t%+v", p.name, info)
	case e.appliedBy == "":
		e.appliedBy, e.parent, e.info = p.name, l.applied[p], info
		l.checkCommit(e)
		l.byDigest[info.Digest], l.newest = e, e
	case e.info != info:
		s.violate("digest", "%s and %s differ after entry %d of term %d\n\t%+v\n\t%+v",
			e.appliedBy, p.name, e.index, e.term, e.info, info)
	}
	l.applied[p] = e
}

// installation is a received snapshot that the state machine has read, but that Raft has not acknowledged yet. The node
// may still discard it if it stops.
type installation struct {
	by     *process
	before diskContents
}

// certain returns what a node's disk is sure to have after a restart.
func (l *ledger) certain(name string) diskContents {
	if in := l.search.slot(name).installing; in != nil {
		return in.before
	}
	return l.disks[name]
}

// installed records that a node is about to acknowledge a snapshot, and must keep it.
func (l *ledger) installed(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if slot := l.search.slot(name); slot.installing != nil && slot.installing.by.alive() {
		slot.installing = nil
	}
}

// restart records a new process, and forgets an interrupted installation. If the node has kept that snapshot, it applies
// it again.
func (l *ledger) restart(p *process) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.started = append(l.started, p)
	if slot := l.search.slot(p.name); slot.installing != nil {
		l.disks[p.name], slot.installing = slot.installing.before, nil
	}
}

// checkCommit checks an entry that is applied for the first time.
func (l *ledger) checkCommit(e *ledgerEntry) {
	s := l.search
	if len(e.storedBy) <= s.Nodes/2 && !s.has("membership") {
		s.violate("majority", "%s applied entry %d of term %d, which only %v have stored",
			e.appliedBy, e.index, e.term, slices.Sorted(maps.Keys(e.storedBy)))
	}
	if e.parent != l.newest && s.rolledBack.Load() == 0 {
		s.violate("digest", "%s applied entry %d of term %d, but not entry %d of term %d, as %s did",
			e.appliedBy, e.index, e.term, l.newest.index, l.newest.term, l.newest.appliedBy)
	}
}

// acknowledge checks an entry whose results a serving leader is about to send.
func (l *ledger) acknowledge(p *process, index uint64) {
	warned := l.search.warnsOfClocks(p)
	l.mu.Lock()
	defer l.mu.Unlock()
	s, e := l.search, l.disks[p.name][index]
	if e == nil || e.appliedBy == "" || s.corrupted(p.name) {
		return
	}
	// A leader can count a response that a node sent before its rollback. That entry is lost with the earlier ones.
	e.acknowledged, e.warned = sinceEpoch(), warned
	if l.onMajority(e) && !l.durable.includes(e) {
		if !e.includes(l.durable) {
			s.violate("lost", "%s serves without entry %d of term %d, which was acknowledged and on a majority of disks",
				p.name, l.durable.index, l.durable.term)
		}
		l.durable = e
	}
	if l.latest.includes(e) { // a deposed leader's late response
		l.latest.acknowledged = e.acknowledged
		return
	}
	if !e.includes(l.latest) {
		l.lose(p, e)
	}
	l.latest = e
}

// lose records that a leader has acknowledged an entry of another branch than the last.
func (l *ledger) lose(leader *process, e *ledgerEntry) {
	s, last := l.search, l.latest
	lost := loss{
		lastOld: last.acknowledged, firstNew: e.acknowledged, floor: e.info.Floor,
		clocks: s.clocksExcuse(last, e), inherited: l.inheritanceExcuse(last, e),
	}
	s.note("%s serves without entry %d of term %d: %+v", leader.name, last.index, last.term, lost)
	l.losses = append(l.losses, lost)
	if x := l.lossExcuse(leader, last, e); x != "" {
		s.excuse(x)
	} else {
		s.violate("outvoted", "entry %d of term %d and entry %d of term %d were acknowledged on different branches, "+
			"although a node with the older one was reachable", last.index, last.term, e.index, e.term)
	}
}

// lossExcuse returns why a leader may acknowledge e, although last is on another branch, or "".
func (l *ledger) lossExcuse(leader *process, last, e *ledgerEntry) excuse {
	hasLast := func(p *process) bool { return p.alive() && l.disks[p.name][last.index] == last }
	// The node that was outvoted may be this leader, if it commits only after its successor has served.
	late := l.leaders[e.term].at < l.leaders[last.term].at
	switch {
	case slices.ContainsFunc(l.reachable, hasLast), late && slices.Contains(l.reachable, leader):
		return ""
	case late:
		return excuseLateCommit
	case slices.ContainsFunc(l.started, hasLast):
		return excuseNewerDataHidden
	}
	return excuseNewerDataDown
}

// inheritanceExcuse returns "" unless the branch of e has committed requests that the branch of last had overruled, because
// the process that appended them had exited. Only that process could have discarded them, so they can repeat tokens.
func (l *ledger) inheritanceExcuse(last, e *ledgerEntry) excuse {
	for next := e.term; e != nil && e.previous != nil; e = e.previous {
		old := e.previous
		if old.term != e.term {
			next = e.term
		}
		if old.appliedBy == "" || old.parent == nil {
			continue
		}
		if last.includes(old) {
			break
		}
		issued := old.info.LastToken > old.parent.info.LastToken || old.info.Keys > old.parent.info.Keys
		exited := l.leaders[next].exited[l.leaders[old.term].process]
		if exited && issued && old.acknowledged == 0 && old.term < min(next, last.term) {
			return excuseOldLeaderExited
		}
	}
	return ""
}

// noteLeader records the process that appends a term's entries, and the former leaders that have exited.
func (l *ledger) noteLeader(p *process, term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leaders[term].process == p {
		return
	}
	exited := map[*process]bool{}
	for _, e := range l.leaders {
		exited[e.process] = e.process != p && !e.process.alive()
	}
	l.leaders[term] = election{p, sinceEpoch(), exited}
}

func (l *ledger) onMajority(e *ledgerEntry) bool {
	copies := 0
	for name := range l.disks {
		if l.certain(name)[e.index] == e {
			copies++
		}
	}
	return copies > l.search.Nodes/2
}

// copyDisk returns a function that records the rollback of a node's disk to what it has now.
func (l *ledger) copyDisk(name string) (rollBack func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	contents := maps.Clone(l.certain(name))
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.former = append(l.former, formerDisk{name, l.disks[name], time.Now()})
		l.disks[name], l.search.slot(name).installing = contents, nil
		for l.durable != nil && (l.durable.acknowledged == 0 || !l.onMajority(l.durable)) {
			l.durable = l.durable.parent
		}
	}
}

func (l *ledger) setReachable(processes []*process) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reachable = processes
}

// isRight reports whether a node without a wrong state has had this one. It ignores the events, as the digest does.
// They alone stay wrong if the node had no lease to forget, and the next entry raises the floor over the skipped token.
func (l *ledger) isRight(info fsm.Info) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.byDigest[info.Digest]
	if e == nil {
		return false
	}
	info.Position = e.info.Position
	return e.info == info
}

// conflict reports whether two disks are on different branches: one has a committed entry that the other's leader
// lacked. Neither may be overwritten, because that leader's entries may be committed too.
func (l *ledger) conflict(a, b string) bool {
	return l.disks[a].overruledBy(l.disks[b]) || l.disks[b].overruledBy(l.disks[a])
}

func (d diskContents) overruledBy(other diskContents) bool {
	var starts []*ledgerEntry // the first entry of each term
	for _, e := range other {
		if i := slices.IndexFunc(starts, func(start *ledgerEntry) bool { return start.term == e.term }); i < 0 {
			starts = append(starts, e)
		} else if e.index < starts[i].index {
			starts[i] = e
		}
	}
	for _, e := range d {
		if e.committed && slices.ContainsFunc(starts, func(start *ledgerEntry) bool { return e.index >= start.index && e.term < start.term }) {
			return true
		}
	}
	return false
}

// agreeing returns the size of the largest group of nodes among which there is no conflict.
func (l *ledger) agreeing(names []string) int {
	if len(names) < 2 || l.search.rolledBack.Load() == 0 {
		return len(names)
	}
	l.mu.Lock()
	with := slices.DeleteFunc(slices.Clone(names[1:]), func(name string) bool { return l.conflict(names[0], name) })
	l.mu.Unlock()
	if len(with) == len(names)-1 {
		return 1 + l.agreeing(with)
	}
	return max(1+l.agreeing(with), l.agreeing(names[1:]))
}

// outnumbered reports whether a node's disk is in conflict with a majority. A disk that has just been restored also
// counts as it was, because a node judges by recent responses.
func (l *ledger) outnumbered(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	against := slices.DeleteFunc(l.search.used(), func(other string) bool {
		return !l.conflict(name, other) && !slices.ContainsFunc(l.former, func(d formerDisk) bool {
			return other != name && d.name == other && time.Since(d.until) < peer.RecentContact &&
				(d.contents.overruledBy(l.disks[name]) || l.disks[name].overruledBy(d.contents))
		})
	})
	return len(against) > l.search.Nodes/2
}
