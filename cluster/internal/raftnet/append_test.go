package raftnet

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/storage"
)

func TestCommitStopsAtTheRequestsEnd(t *testing.T) {
	t.Parallel()
	f, leader := newFollower(t, storage.WAL)
	leader.entries(1, 2, 4, 5, 2)
	// The next leader has committed its own entry 4, and has not sent it yet.
	if !leader.send(&raft.AppendEntriesRequest{Term: 6, PrevLogEntry: 3, PrevLogTerm: 5, LeaderCommitIndex: 4}) {
		t.Fatal("the request was rejected")
	}
	if commit := f.raft.CommitIndex(); commit != 3 {
		t.Errorf("the commit index is %d, want 3", commit)
	}
}

// The follower stores entries, the response is lost, and it compacts its log before the leader retries.
func TestEntriesBeforeTheLogAreAccepted(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, kind storage.Kind) {
		f, leader := newFollower(t, kind)
		leader.entries(1, 2, 50, 5, 50)
		f.kept.wait(t, "e50")
		want := append(f.kept.all(), "e51", "e52")
		if err := f.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		wantLog(t, f.st.Log, 47, 50)
		leader.entries(5, 11, 10, 5, 50) // no entries
		leader.entries(5, 11, 20, 5, 50) // all covered
		leader.entries(5, 11, 52, 5, 52) // some new
		f.kept.wait(t, "e52")
		if got := f.kept.all(); !slices.Equal(got, want) {
			t.Errorf("applied %v", got)
		}
		if leader.send(&raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 10, PrevLogTerm: 4}) {
			t.Error("accepted a request of an earlier term")
		}
	})
}
