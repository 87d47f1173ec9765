package raftnet

import (
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/task"
)

// Nonvoters and removed nodes get only committed entries, because an uncommitted entry could block all elections. A
// node that has no vote in its own configuration never campaigns (v1.7.3, runFollower), yet refuses candidates with a
// shorter log. A candidate may still count that node as a voter, if it lacks the node's removal, or has a promotion
// that a later leader lost. If the candidates need its vote, nobody is elected. Committed entries are harmless, because
// a voter in every quorum has them too.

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
