package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"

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
