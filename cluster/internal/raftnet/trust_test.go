package raftnet

import (
	"io"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/internal/testkit"
)

// A v0.4.0 candidate would adopt a higher term, and then abstain for seconds.
func TestUntrustedPreVoteKeepsTheCandidatesTerm(t *testing.T) {
	voter := &Transport{Trusted: func() bool { return false }}
	resp := &raft.RequestPreVoteResponse{Term: 3, Granted: true}
	voter.markUntrusted(raft.RPCResponse{Response: resp})
	if resp.Term != 3 || !resp.Granted || !markedUntrusted(resp.RPCHeader) {
		t.Errorf("markUntrusted gave %+v, want a granted, untrusted pre-vote for term 3", resp)
	}
}

// The snapshot's own index and term are both above the follower's, so only the sender's history gives it away.
func TestSnapshotOfAnotherBranchIsRefused(t *testing.T) {
	t.Parallel()
	seeds := newSeeds(t, "n1", "n2", "n3")
	form(t, seeds...)
	f := startRaft(t, seeds[0])
	leader := impersonate(t, seeds[1], f)
	leader.entries(1, 2, 5, 500, 5)
	if err := seeds[1].st.Commit(0, member.Entry{Index: 8, Term: 2}, member.Entry{Index: 9, Term: 900}); err != nil {
		t.Fatal(err)
	}
	_, err := leader.snapshot(20, 900, 900)
	nodetest.WantError(t, err, peer.ErrOtherBranch.Error())
	if last := f.raft.LastIndex(); last != 5 {
		t.Errorf("the log ends at %d, want 5", last)
	}
}

// The node has acknowledged nothing of the sender's branch, so it must be able to form a quorum on its own one.
func TestInterruptedSnapshotDoesNotBindANodeToItsBranch(t *testing.T) {
	t.Parallel()
	f, sender, successor := newFollowerOfTwo(t)
	successor.entries(1, 2, 5, 2, 5)
	skip := member.Entry{Index: 9, Term: 900}
	if err := sender.transport.store.Commit(0, member.Entry{Index: 8, Term: 2}, skip); err != nil {
		t.Fatal(err)
	}
	source := sender.beginSnapshot(20, 900)
	defer source.Close()
	if h := f.st.History(); !slices.Contains(h, skip) {
		t.Fatalf("the history is %v during the transfer, want it to contain %v", h, skip)
	}
	source.CloseWithError(io.ErrUnexpectedEOF)
	testkit.Until(t, "n1 to vote", func() bool { return successor.requestVote(5000) })
	if got, want := f.st.LastEntry(), (member.Entry{Index: 5, Term: 2}); got != want {
		t.Errorf("LastEntry() = %v, want %v", got, want)
	}
	successor.entries(2, 6, 10, 5000, 10)
}

func TestSkippedTermsAreNoFailedElections(t *testing.T) {
	for _, last := range []uint64{2, 5, 63} {
		for after, want := range []uint64{0, 0, 1, 2} {
			if got := failuresBefore(skipFrom(2)+uint64(after), last); got != want {
				t.Errorf("%d terms after a skip, a log of term %d counts %d failures, want %d", after, last, got, want)
			}
		}
	}
}
