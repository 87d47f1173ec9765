package raftnet

import "github.com/hashicorp/raft"

// lastIndexOf returns the index up to which an accepted request proves that the two logs match.
func lastIndexOf(req *raft.AppendEntriesRequest) uint64 {
	return req.PrevLogEntry + uint64(len(req.Entries))
}

// limitCommit stops a request from committing entries beyond its own end. Raft (v1.7.3, appendEntries) commits up
// to the end of the follower's log instead, where a former leader's uncommitted entries may remain.
func limitCommit(req *raft.AppendEntriesRequest) {
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, lastIndexOf(req))
}

// dropCompacted handles a request whose first entries this node has already compacted into a snapshot. It removes those
// entries, so that the request starts after the newest snapshot. That is safe, because a snapshot has only committed
// entries, which match those of every current leader.
//
// A leader sends such a request after it has missed a response. Raft would reject it, the leader would go further back
// and send an older snapshot, and the two nodes would repeat that without end.
func (t *Transport) dropCompacted(req *raft.AppendEntriesRequest) {
	end := lastIndexOf(req)
	first, err := t.store.Log.FirstIndex()
	if err != nil || end == 0 || first != 0 && req.PrevLogEntry >= first {
		return
	}
	// An error in reading the snapshot is ignored: Raft then rejects the request, and the leader retries.
	if meta, _ := t.store.Snapshots.Newest(); meta != nil && meta.Index > req.PrevLogEntry {
		req.Entries = req.Entries[min(meta.Index, end)-req.PrevLogEntry:]
		req.PrevLogEntry, req.PrevLogTerm = meta.Index, meta.Term
	}
}
