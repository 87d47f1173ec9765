package raftnet

import (
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/task"
)

// Nonvoters and removed nodes get only committed entries, because an uncommitted entry could block all elections:
//
//   - A node that has no vote in its own configuration never campaigns (v1.7.3, runFollower). Yet it refuses its vote
//     to a candidate whose log is shorter than its own.
//   - A candidate may still count that node as a voter. The candidate's log may lack the node's removal, or have a
//     promotion of the node that a later leader lost.
//   - If that node has the longest log, and every candidate needs its vote, nobody is elected.
//
// Committed entries are harmless, because every quorum has a voter that has them too.

// withhold delays a request to a nonvoter or a removed node until its entries are committed.
func (t *Transport) withhold(id raft.ServerID, req *raft.AppendEntriesRequest) error {
	for r := t.raft(); r != nil && len(req.Entries) > 0 && t.sendableTo(id, req) < lastIndexOf(req); {
		if err := t.checkTerm(req.Term); err != nil {
			return err
		}
		if !task.Sleep(t.ctx, pollInterval) {
			return raft.ErrTransportShutdown
		}
	}
	return nil
}

// sendableTo returns the highest index that req may carry to a node: the commit index, unless the node is a voter.
func (t *Transport) sendableTo(id raft.ServerID, req *raft.AppendEntriesRequest) uint64 {
	r := t.raft()
	if committed := r.CommitIndex(); !isVoter(r, id, req, committed) {
		return committed
	}
	return math.MaxUint64
}

// isVoter reports whether id votes in the leader's latest configuration. Raft starts to replicate a change before it
// reports it, so an uncommitted configuration in req takes precedence.
func isVoter(r *raft.Raft, id raft.ServerID, req *raft.AppendEntriesRequest, committed uint64) bool {
	config := r.GetConfiguration().Configuration()
	for _, entry := range req.Entries {
		if entry.Type == raft.LogConfiguration && entry.Term == req.Term && entry.Index > committed {
			config = raft.DecodeConfiguration(entry.Data)
		}
	}
	return slices.ContainsFunc(config.Servers, func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Voter })
}
