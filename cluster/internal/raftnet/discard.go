package raftnet

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
)

// A leader that is cut off still appends requests to its own log, while its successor issues the tokens that those
// requests would get. Suppose that the other nodes are then restored from earlier copies. The old leader's log wins the
// next election, and its requests are applied before the floor can advance, which repeats those tokens. So the winner
// of an election that may follow a restore (an untrusted election) first discards its uncommitted requests.
//
// Only the process that appended an entry can discard it, because only that process knows that it never committed the
// entry. Nor can a later leader have committed the entry, unless a restore has erased that commit. A quorum would
// otherwise hold that leader's newer entries, and would have refused to elect this node.

// ownEntries has the entries at the end of the log that this process has appended as a leader.
type ownEntries struct {
	mu sync.Mutex
	// entries has consecutive entries that this process has appended as a leader, up to the end of the log, including a
	// write in progress. The oldest may be committed by now. It is emptied when another leader changes the log.
	entries []*raft.Log

	// discardedIn is the last term in which this node has discarded its uncommitted requests, if any, and stored the
	// term's first entries.
	discardedIn atomic.Uint64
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

// WouldDiscard reports whether the log ends with requests that this process appended as a leader and did not commit. The
// process would discard them if it won an election whose voters may have been restored from earlier copies. Another
// node with the same log would commit them, because it cannot know that they are uncommitted. Raft must be running.
func (t *Transport) WouldDiscard() bool { return len(t.discardable()) > 0 }

// awaitsDiscard reports whether this node leads but has yet to discard the requests that it left uncommitted in an
// earlier term. It must do so after winning an election whose voters may have been restored from earlier copies. The
// new term's first write to the log does the discarding; see discard.
func (t *Transport) awaitsDiscard() bool {
	r, term := t.raft(), t.trust.term.Load()
	return t.own.discardedIn.Load() != term && r != nil && r.CurrentTerm() == term && r.State() == raft.Leader
}

// discard deletes from the log the requests that this process appended in an earlier term and did not commit. first has
// the entries that Raft is about to write as the new leader, and the result must be stored in their place.
//
// Raft has already given first its indexes, so the result fills the gap with a no-op of the new term for each deleted
// request. A change of the members is kept, because Raft already uses that configuration.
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
