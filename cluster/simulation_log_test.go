package cluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/storage"
)

// maxRead is the longest that a slow read of the log takes.
const maxRead = 3 * time.Second

// watchedLog is the log that a process's Raft uses. It checks what is stored, and delays reads.
type watchedLog struct {
	raft.LogStore
	search  *search
	process *process
}

// watchLog wraps the log of a process that starts. A write that its predecessor's crash interrupted may be in it.
func (s *search) watchLog(p *process, log raft.LogStore) raft.LogStore {
	if p.alive() {
		s.ledger.restart(p)
	}
	var entries []*raft.Log
	index, _ := log.FirstIndex()
	for entry := new(raft.Log); log.GetLog(index, entry) == nil; entry = new(raft.Log) {
		entries, index = append(entries, entry), index+1
	}
	if len(entries) > 0 && p.alive() {
		s.ledger.store(p.name, entries)
	}
	return watchedLog{log, s, p}
}

// restoredSnapshot returns the last entry of the snapshot that the calling process has just read, or zero. It reads the
// directory, because the node may not be open yet.
func restoredSnapshot(p *process) (last member.Entry) {
	if !calledFrom("(*Node).restored") {
		return last
	}
	dirs, _ := os.ReadDir(filepath.Join(p.dir, "snapshots"))
	for _, dir := range dirs {
		var e member.Entry
		_, err := fmt.Sscanf(dir.Name(), "%d-%d-", &e.Term, &e.Index)
		if err == nil && filepath.Ext(dir.Name()) == "" && e.Compare(last) > 0 {
			last = e
		}
	}
	return last
}

// faultSlowRead delays some of a leader's reads for replication, so that its log can change under a request.
func (s *search) faultSlowRead(slot *slot) func() {
	slot.slowReads.Store(true)
	return slot.repairReads
}

func (s *slot) repairReads() {
	s.slowReads.Store(false)
	s.readsDone.Notify()
}

func (l watchedLog) GetLog(index uint64, entry *raft.Log) error {
	slot := l.search.slot(l.process.name)
	if slot.slowReads.Load() && rand.IntN(4) == 0 && calledFrom("(*Raft).replicateTo") {
		select {
		case <-time.After(rand.N(maxRead)):
		case <-slot.readsDone.Listen():
		case <-l.process.gone:
		}
	}
	return l.LogStore.GetLog(index, entry)
}

// StoreLogs checks that no entry is from a term that the node has not heard of. Only a request that mixes the logs of
// two leaders can bring one.
func (l watchedLog) StoreLogs(entries []*raft.Log) (err error) {
	s, p, n := l.search, l.process, l.process.node.Load()
	defer func() {
		if err == nil && len(entries) > 0 && p.alive() {
			s.ledger.store(p.name, l.withReplacements(entries))
		}
	}()
	if n == nil || n.raft.Load() == nil || len(entries) == 0 || !p.alive() {
		return l.LogStore.StoreLogs(entries)
	}
	r, last := n.raft.Load(), entries[len(entries)-1]
	if last.Term > r.CurrentTerm() {
		s.violate("log", "%s stores entry %d of term %d in term %d", p.name, last.Index, last.Term, r.CurrentTerm())
	}
	if len(entries) >= missedEntries {
		s.spring(event{eventCatchUp, p.name})
	}
	if r.State() != raft.Leader { // the reads left from its leadership are most harmful now
		defer s.slot(p.name).readsDone.Notify()
	} else {
		s.ledger.noteLeader(p, last.Term)
	}
	return l.LogStore.StoreLogs(entries)
}

// withReplacements adds what a leader has stored with its term's first entry, in place of entries that it discarded.
func (l watchedLog) withReplacements(entries []*raft.Log) []*raft.Log {
	for entries[0].Type == raft.LogNoop || entries[0].Type == raft.LogConfiguration {
		previous := new(raft.Log)
		if l.LogStore.GetLog(entries[0].Index-1, previous) != nil || previous.Term != entries[0].Term ||
			previous.Type == raft.LogCommand || storage.IsSynthetic(previous) {
			break
		}
		entries = append([]*raft.Log{previous}, entries...)
	}
	return entries
}

// IsMonotonic implements raft.MonotonicLogStore, which embedding would hide.
func (l watchedLog) IsMonotonic() bool { return l.LogStore.(raft.MonotonicLogStore).IsMonotonic() }
