package raftnet

import (
	"io"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/storage"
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

// The node closes its store next. A later write would fail, and turn an orderly shutdown into a fatal error.
func TestShutdownWaitsForTheWritesOfASnapshot(t *testing.T) {
	t.Parallel()
	f, sender := newFollower(t, storage.WAL)
	sender.entries(1, 2, 5, 2, 5)
	skip := member.Entry{Index: 9, Term: 900}
	testkit.Must(t, sender.transport.store.Commit(0, member.Entry{Index: 8, Term: 2}, skip))
	blocked, resume := f.blockNextWrite()
	go sender.snapshot(20, 900, 900)
	<-blocked
	go func() {
		<-f.transport.ctx.Done()
		resume()
	}()
	testkit.Must(t, f.raft.Shutdown().Error())
	if h := f.st.History(); !slices.Contains(h, skip) {
		t.Errorf("the history is %v after Shutdown, want the write of %v to have finished", h, skip)
	}
}
