package raftnet

import (
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/internal/testkit"
)

// beginSnapshot sends the start of a large snapshot, and returns the source of the rest once the follower is reading it.
func (l *fakeLeader) beginSnapshot(index, term uint64) *io.PipeWriter {
	data, source := io.Pipe()
	req := &raft.InstallSnapshotRequest{
		RPCHeader: l.header, SnapshotVersion: 1, Term: term, LastLogIndex: index, LastLogTerm: term, Size: 1 << 30,
		Configuration: raft.EncodeConfiguration(l.follower.st.Identity().Initial.AsVoters()), ConfigurationIndex: 1,
	}
	id, addr := l.to()
	go l.transport.InstallSnapshot(id, addr, req, &raft.InstallSnapshotResponse{}, data)
	source.Write(make([]byte, 1<<20))
	testkit.Until(l.t, "the snapshot to begin", func() bool { return l.follower.raft.CurrentTerm() == term })
	return source
}

// The sender is frozen, but its kernel keeps the connection open.
func TestStalledSnapshotDoesNotBlockVotes(t *testing.T) {
	t.Parallel()
	_, leader, candidate := newFollowerOfTwo(t)
	defer leader.beginSnapshot(40, 5).Close()
	testkit.Until(t, "n1 to vote", func() bool { return candidate.requestVote(6) })
}
