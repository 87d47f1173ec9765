package raftnet

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Raft assumes that no node forgets what it has stored. If a majority is restored from earlier copies, it elects a
// leader that lacks committed entries, and may use a term for the second time. The log then has two branches, and Raft
// would overwrite either with the other, or mix them. The transport refuses such requests instead.

var errOtherBranch = errors.New("the request contradicts committed entries; storage was restored from an earlier copy")

// branch is what a node knows about the committed part of its log.
type branch struct {
	committedAtStart uint64                                    // Raft does not know this after a restart
	received         atomic.Pointer[raft.AppendEntriesRequest] // the last one with entries
	conflictTerm     atomic.Uint64
	rewrittenIn      atomic.Uint64
}

// noteAppend remembers a request that is about to be passed to Raft.
func (t *Transport) noteAppend(req *raft.AppendEntriesRequest) {
	if len(req.Entries) > 0 {
		t.branch.received.Store(req)
	}
}

// committedWith returns the commit index that arrived with the entries that Raft is about to store, or 0. Raft adopts
// it only after the write.
func (t *Transport) committedWith(entries []*raft.Log) uint64 {
	if req := t.branch.received.Load(); req != nil && req.Entries[len(req.Entries)-1] == entries[len(entries)-1] {
		t.branch.received.CompareAndSwap(req, nil) // it may be large
		return req.LeaderCommitIndex
	}
	return 0
}

// Committed returns the last entry that this node knows to be committed, or zeros if it cannot be read.
func (t *Transport) Committed() (index, term uint64) {
	index = t.branch.committedAtStart
	if r := t.raft(); r != nil {
		index = max(index, r.CommitIndex())
	}
	if entry, ok := t.stored(index); ok {
		return index, entry.Term
	}
	if meta, _ := t.store.Snapshots.Newest(); meta != nil {
		return meta.Index, meta.Term
	}
	return 0, 0
}

// ConflictTerm returns the term of the last leader whose entries contradicted this node's committed ones, or 0.
func (t *Transport) ConflictTerm() uint64 { return t.branch.conflictTerm.Load() }

// RewrittenIn returns the last term in which a leader replaced part of this node's log, or 0.
func (t *Transport) RewrittenIn() uint64 { return t.branch.rewrittenIn.Load() }

// DeleteRange implements raft.LogStore. Compaction deletes only committed entries.
func (l watchedLog) DeleteRange(first, last uint64) error {
	if r := l.transport.raft(); r != nil && last > r.CommitIndex() {
		l.transport.branch.rewrittenIn.Store(r.CurrentTerm())
	}
	return l.LogStore.DeleteRange(first, last)
}

// refuseOtherBranch responds with an error to a request from another branch of the log, and reports whether it did.
func (t *Transport) refuseOtherBranch(rpc raft.RPC) bool {
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if !t.fromOtherBranch(req.Term, req.Entries) {
			return false
		}
		rpc.Respond(nil, errOtherBranch)
	case *raft.InstallSnapshotRequest:
		if !t.fromOtherBranch(req.Term, []*raft.Log{{Index: req.LastLogIndex, Term: req.LastLogTerm, Type: unknownType}}) {
			// The snapshot hides whether it includes everything that this node had.
			t.branch.rewrittenIn.Store(max(req.Term, t.RewrittenIn()))
			return false
		}
		go func() {
			_, _ = io.Copy(io.Discard, rpc.Reader) // the next request follows it
			rpc.Respond(nil, errOtherBranch)
		}()
	default:
		return false
	}
	return true
}

// unknownType marks the last entry of a snapshot, of which only the index and the term are known.
const unknownType raft.LogType = 255

func (t *Transport) fromOtherBranch(leaderTerm uint64, entries []*raft.Log) bool {
	r := t.raft()
	if r == nil || leaderTerm >= r.CurrentTerm() && (len(entries) == 0 || entries[0].Index > r.LastIndex()) {
		return false
	}
	index, term := t.Committed()
	if leaderTerm < r.CurrentTerm() { // read again, so that it covers that entry
		// Raft's response would depose this leader. If it serves a restored majority, this node would then win the
		// election and replace its log. A leader that is merely outdated loses its quorum without the response.
		leader, _ := r.LeaderWithID()
		return leaderTerm < term && leader == ""
	}
	for _, e := range entries {
		var differs bool
		if own, ok := t.stored(e.Index); !ok {
			differs = e.Index <= index && e.Term > term
		} else if own.Term != e.Term {
			differs = e.Index <= index
		} else if own.Type == raft.LogCommand && e.Type != unknownType { // the log store synthesizes other entries
			differs = own.Type != e.Type || !bytes.Equal(own.Data, e.Data)
		}
		if differs {
			t.branch.conflictTerm.Store(leaderTerm)
			return true
		}
	}
	return false
}

// stored returns an entry if the log has it.
func (t *Transport) stored(index uint64) (entry raft.Log, ok bool) {
	ok = index > 0 && t.store.Log.GetLog(index, &entry) == nil
	return entry, ok
}
