package raftnet

import (
	"io"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/testkit"
)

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

func TestRestartedFollowerMustRegainWhatItAcknowledged(t *testing.T) {
	const id, term = "n2", 5
	leader := &Transport{raft: noRaft, PeerTrusted: func(peer.Status) bool { return false }}
	acknowledge := func(p *process, index uint64) {
		leader.follower(id).accepted(&raft.AppendEntriesRequest{Term: term, PrevLogEntry: index}, p)
	}
	want := func(when string, term, index uint64, want bool) {
		t.Helper()
		if got := leader.MayLackAcknowledged(id, term, index); got != want {
			t.Errorf("%s, MayLackAcknowledged(term %d, index %d) = %t, want %t", when, term, index, got, want)
		}
	}
	first := leader.processOf(peer.Status{ServerID: id, Run: "first"})
	acknowledge(first, 10)
	leader.processOf(peer.Status{ServerID: id, Run: "first"})
	want("after another connection", term, 8, false)

	old := &stream{wake: task.NewSignal()}
	leader.follower(id).stream = old
	second := leader.processOf(peer.Status{ServerID: id, Run: "second"})
	if !old.closed {
		t.Error("the first process's stream is open, want none of its acknowledgements to count for the second")
	}
	want("after a restart", term, 8, true)
	want("after a restart", term, 10, false)
	want("after a restart", term+1, 8, false)
	acknowledge(first, 11)
	want("after a late response of the first process", term, 10, true)
	acknowledge(second, 9)
	want("while the second catches up", term, 9, true)
	acknowledge(second, 11)
	want("when the second has caught up", term, 9, false)
}

func TestOrdinaryElectionNeedsTrustAndAnEntrySinceTheLastSkip(t *testing.T) {
	for _, c := range []struct {
		candidate, voter bool // is trusted
		term             uint64
		want             bool
	}{{true, true, 4, true}, {false, true, 4, false}, {true, false, 4, false}, {true, true, skipFrom(3), false}} {
		resp := &raft.RequestPreVoteResponse{Granted: true}
		(&Transport{Trusted: func() bool { return c.voter }}).markUntrusted(raft.RPCResponse{Response: resp})
		candidate := &Transport{Trusted: func() bool { return c.candidate }}
		if got := candidate.countsWithoutSkip(&raft.RequestPreVoteRequest{Term: c.term, LastLogTerm: 3}, resp); got != c.want {
			t.Errorf("countsWithoutSkip = %t for %+v", got, c)
		}
	}
}

func TestUntrustedCampaignYields(t *testing.T) {
	// Each runs while the candidate asks the voters, and returns the result of MayCampaignUntrusted.
	for name, meanwhile := range map[string]func(*fakeLeader) bool{
		"to a better log": func(*fakeLeader) bool { return false },
		"to a leader": func(n2 *fakeLeader) bool {
			return n2.send(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1, PrevLogTerm: 1})
		},
		"to a later term": func(n2 *fakeLeader) bool { return n2.requestVote(2) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, n2 := newFollower(t, storage.WAL)
			f.transport.MayCampaignUntrusted = func(member.Entry) bool { return meanwhile(n2) }
			f.transport.campaignUntrusted(&raft.RequestPreVoteRequest{Term: 2, LastLogIndex: 1, LastLogTerm: 1})
			if term := f.raft.CurrentTerm(); term > 2 {
				t.Errorf("campaignUntrusted moved to term %d, want no skip", term)
			}
		})
	}
}

// MayCampaignUntrusted keeps the time of its wait without a lock.
func TestUntrustedCampaignsDoNotOverlap(t *testing.T) {
	candidate, calls := new(Transport), 0
	candidate.MayCampaignUntrusted = func(member.Entry) bool {
		calls++
		if calls == 1 {
			candidate.campaignUntrusted(new(raft.RequestPreVoteRequest))
		}
		return false
	}
	candidate.campaignUntrusted(new(raft.RequestPreVoteRequest))
	if calls != 1 {
		t.Errorf("MayCampaignUntrusted had %d overlapping calls, want 1", calls)
	}
}
