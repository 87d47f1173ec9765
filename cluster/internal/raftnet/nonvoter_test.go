package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/storage"
)

func TestUncommittedRemovalInARequestTakesTheVote(t *testing.T) {
	n, _ := newFollower(t, storage.WAL)
	servers := n.raft.GetConfiguration().Configuration().Servers
	removal := &raft.Log{
		Index: 8, Term: 3, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(raft.Configuration{Servers: servers[1:]}),
	}
	for name, c := range map[string]struct {
		term, committed uint64
		voter           bool
	}{
		"in progress":          {3, 7, false},
		"before it rejoined":   {3, 8, true},
		"by an earlier leader": {4, 0, true},
	} {
		req := &raft.AppendEntriesRequest{Term: c.term, PrevLogEntry: 7, Entries: []*raft.Log{removal}}
		if got := isVoter(n.raft, servers[0].ID, req, c.committed); got != c.voter {
			t.Errorf("%s: voter = %t", name, got)
		}
	}
}

// A node can skip terms before it learns of its removal, and rejoin later.
func TestNonvoterWithALaterTermCatchesUp(t *testing.T) {
	t.Parallel()
	nodes := formRaft(t, newSeeds(t, "n1", "n2", "n3")...)
	leader := waitLeader(t, nodes...)
	nonvoter := others(nodes, leader)[0]
	if err := leader.raft.DemoteVoter(nonvoter.transport.id, 0, nodetest.Timeout).Error(); err != nil {
		t.Fatal(err)
	}
	leader.apply(t, 1, 1)
	nonvoter.kept.wait(t, "e1")
	skipped := skipFrom(leader.raft.CurrentTerm())
	nonvoter.transport.call(raft.RPC{Command: nonvoter.transport.moveTo(skipped)})

	leader = waitLeader(t, nodes...)
	if term := leader.raft.CurrentTerm(); term <= skipped {
		t.Errorf("the leader has term %d, want more than the nonvoter's %d", term, skipped)
	}
	leader.apply(t, 2, 2)
	nonvoter.kept.wait(t, "e2")
}
