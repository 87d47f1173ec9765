package raftnet

import (
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/internal/testkit"
)

// The sender is frozen, but its kernel keeps the connection open.
func TestStalledSnapshotDoesNotBlockVotes(t *testing.T) {
	t.Parallel()
	f, leader, candidate := newFollowerOfTwo(t)
	data, source := io.Pipe()
	defer source.Close()
	req := &raft.InstallSnapshotRequest{
		RPCHeader: leader.header, SnapshotVersion: 1, Term: 5, LastLogIndex: 40, LastLogTerm: 5, Size: 1 << 30,
		Configuration: raft.EncodeConfiguration(f.st.Identity().Initial.AsVoters()), ConfigurationIndex: 1,
	}
	id, addr := leader.to()
	go leader.transport.InstallSnapshot(id, addr, req, &raft.InstallSnapshotResponse{}, data)
	source.Write(make([]byte, 1<<20))
	testkit.Until(t, "the snapshot to begin", func() bool { return f.raft.CurrentTerm() == 5 })
	testkit.Until(t, "n1 to vote", func() bool { return candidate.requestVote(6) })
}
