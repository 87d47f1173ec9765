package raftnet

import (
	"bytes"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
)

// Raft assumes that no node forgets what it has stored. If a majority is restored from earlier copies, it elects a
// leader that lacks committed entries. The log then has two branches, the old continuation and the new one, which share
// no term (trust.go). Raft would overwrite either branch with the other. So the transport refuses a leader's requests
// if they contradict this node's committed entries.

// branch has what the transport keeps in order to refuse leaders whose logs contradict its committed entries.
type branch struct {
	received    atomic.Pointer[raft.AppendEntriesRequest] // the last received request that had entries
	refusedTerm atomic.Uint64
}

// committedWith returns the commit index that arrived with the entries that Raft is about to store, or 0. Raft itself
// adopts that index only after the write.
func (t *Transport) committedWith(entries []*raft.Log) uint64 {
	if req := t.branch.received.Load(); req != nil && req.Entries[len(req.Entries)-1] == entries[len(entries)-1] {
		t.branch.received.CompareAndSwap(req, nil) // drop the request, which may be large
		return req.LeaderCommitIndex
	}
	return 0
}

// Refuses reports whether the leader of term has sent entries that contradict this node's committed ones.
func (t *Transport) Refuses(term uint64) bool {
	return term != 0 && term == t.branch.refusedTerm.Load()
}

// history returns the summary of this node's committed entries that nodes compare to detect diverged logs. It first
// brings that summary up to Raft's commit index.
func (t *Transport) history() member.History {
	if r := t.raft(); r != nil {
		// Ignore the error, because a failed write to the store stops the node anyway.
		_ = t.store.Commit(r.CommitIndex())
	}
	return t.store.History()
}

// refuseOtherBranch responds with an error to a request from a node whose log contradicts this node's committed
// entries, and reports whether it did. The handshake makes the same check, but the logs may have diverged since the
// connection was opened.
func (t *Transport) refuseOtherBranch(rpc raft.RPC) (refused bool) {
	switch req := rpc.Command.(type) {
	case *raft.RequestPreVoteRequest:
		refused = t.Refuses(req.LastLogTerm)
	case *raft.AppendEntriesRequest:
		refused = t.refusesLeader(req.Term, func() bool { return t.contradicts(req.Entries) })
	case *raft.InstallSnapshotRequest:
		refused = t.refusesLeader(req.Term, func() bool { return t.history().Contradicts(historyIn(req)...) })
	}
	if refused {
		reject(rpc, peer.ErrOtherBranch)
	}
	return refused
}

func (t *Transport) refusesLeader(term uint64, contradicts func() bool) bool {
	r := t.raft()
	if r == nil {
		return false
	}
	// Remember to refuse this leader if its log contradicts this node's committed entries. Only a current leader
	// counts, because an outdated leader's log may differ harmlessly. The term is checked twice, because it can rise
	// during the comparison.
	if term >= r.CurrentTerm() && contradicts() && term >= r.CurrentTerm() {
		t.branch.refusedTerm.Store(term)
	}
	// While this node knows no leader, also refuse a sender whose term is below that of this node's committed entries.
	// The sender may lead a majority that was restored from earlier copies. If Raft handled the request, it would
	// respond with this node's higher term, which would depose that leader. Refusing is harmless if the sender is
	// merely an outdated leader, because it loses its quorum and steps down anyway.
	leader, _ := t.Leader()
	return t.Refuses(term) || leader == "" && term < min(r.CurrentTerm(), t.store.History().Last().Term)
}

// contradicts reports whether a leader's entries conflict with entries that this node knows to be committed. It returns
// false for entries beyond the end of this node's log, where Raft's own check suffices.
func (t *Transport) contradicts(entries []*raft.Log) bool {
	if len(entries) == 0 || entries[0].Index > t.raft().LastIndex() {
		return false
	}
	history := t.history()
	return slices.ContainsFunc(entries, func(e *raft.Log) bool {
		own, ok := t.stored(e.Index)
		// Entries with the same index and term should be identical, but compare their data anyway. v0.4.0 and older
		// could use a term again after a restore of storage, for different entries.
		if ok && own.Term == e.Term {
			return own.Type == raft.LogCommand && !bytes.Equal(own.Data, e.Data)
		}
		return ok && e.Index <= history.Last().Index || history.Contradicts(member.Entry{Index: e.Index, Term: e.Term})
	})
}

// stored returns an entry if the log has it.
func (t *Transport) stored(index uint64) (entry raft.Log, ok bool) {
	ok = index > 0 && t.store.Log.GetLog(index, &entry) == nil
	return entry, ok
}
