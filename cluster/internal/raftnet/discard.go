package raftnet

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
)

// A leader that is cut off still appends requests to its own log, while its successor issues the tokens that they would
// get. If the other nodes are then restored, that log wins the untrusted election, and those requests are applied
// before the floor can advance. So the winner of such an election first discards them.
//
// Only the process that appended an entry can do that, because only it knows that it never committed the entry. No later
// leader has committed it either, unless a rollback has lost that leader's entries: they would have cost this node the
// election.

// ownEntries has the entries at the end of the log that this process has appended as a leader.
type ownEntries struct {
	mu sync.Mutex
	// entries is empty, or consecutive up to the log's last entry, counting a write in progress. No other leader has
	// changed the log since the first of them was appended. The entries at the front may be committed.
	entries []*raft.Log

	discardedIn atomic.Uint64 // the last term whose first write, as returned by discard, has been stored
}

func (o *ownEntries) add(entries []*raft.Log, committed uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.entries = append(slices.DeleteFunc(o.entries, func(e *raft.Log) bool {
		return e.Index <= committed || e.Index >= entries[0].Index
	}), entries...)
}

// forget clears the entries. It must be called when another leader changes the log.
func (o *ownEntries) forget() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.entries = nil
}

// uncommitted returns this process's own entries that it has not committed.
func (t *Transport) uncommitted() []*raft.Log {
	committed := max(t.raft().CommitIndex(), t.store.History().Last().Index)
	t.own.mu.Lock()
	defer t.own.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(t.own.entries), func(e *raft.Log) bool { return e.Index <= committed })
}

// discardable returns this process's own uncommitted entries, starting at the first command among them.
func (t *Transport) discardable() []*raft.Log {
	entries := t.uncommitted()
	first := slices.IndexFunc(entries, func(e *raft.Log) bool { return e.Type == raft.LogCommand })
	if first < 0 {
		return nil
	}
	return entries[first:]
}

// FirstUncommitted returns the first entry that this process has appended as a leader and not committed, or zero. Its
// write may be in progress. Raft must be running.
func (t *Transport) FirstUncommitted() member.Entry {
	if entries := t.uncommitted(); len(entries) > 0 {
		return member.Entry{Index: entries[0].Index, Term: entries[0].Term}
	}
	return member.Entry{}
}

// WouldDiscard reports whether this node would discard entries if it won an untrusted election. A node with the same
// log would commit them. Raft must be running.
func (t *Transport) WouldDiscard() bool { return len(t.discardable()) > 0 }

// awaitsDiscard reports whether this node has won an untrusted election, and has not completed that term's first write.
func (t *Transport) awaitsDiscard() bool {
	r, term := t.raft(), t.trust.term.Load()
	return t.own.discardedIn.Load() != term && r != nil && r.CurrentTerm() == term && r.State() == raft.Leader
}

// discard deletes the discardable entries, and returns what must be stored instead of first, the first write of a term.
//
// Raft has already numbered that write, so a no-op of the new term takes the place of each command. A change of the
// members stays, because Raft already follows it.
func (t *Transport) discard(first []*raft.Log) ([]*raft.Log, error) {
	entries := t.discardable()
	if len(entries) == 0 {
		return first, nil
	}
	from, to := entries[0].Index, entries[len(entries)-1].Index
	t.logger.Warn("discarding entries that this node could not commit in an earlier term", "from", from, "to", to)
	for i, old := range entries {
		entries[i] = &raft.Log{Index: old.Index, Term: first[0].Term, Type: raft.LogNoop, AppendedAt: first[0].AppendedAt}
		if old.Type == raft.LogConfiguration {
			entries[i].Type, entries[i].Data = old.Type, old.Data
		}
	}
	return append(entries, first...), t.store.Log.DeleteRange(from, to)
}
