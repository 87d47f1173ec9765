package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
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

func TestSkippedTermsAreNoFailedElections(t *testing.T) {
	for _, last := range []uint64{2, 5, 63} {
		for after, want := range []uint64{0, 0, 1, 2} {
			if got := failuresBefore(skipFrom(2)+uint64(after), last); got != want {
				t.Errorf("%d terms after a skip, a log of term %d counts %d failures, want %d", after, last, got, want)
			}
		}
	}
}
