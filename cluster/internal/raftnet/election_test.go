package raftnet

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/testkit"
)

func TestLongerLogCampaignsWithoutWaitingForItsTimer(t *testing.T) {
	t.Parallel()
	nodes := formRaft(t, newSeeds(t, "n1", "n2", "n3")...)
	leader := waitLeader(t, nodes...)
	rest := others(nodes, leader)
	current, behind := rest[0], rest[1]
	for _, timeout := range []time.Duration{2 * time.Hour, time.Hour} { // lowering it restarts the timer
		err := current.transport.Reconfigure(func(c *raft.ReloadableConfig) {
			c.HeartbeatTimeout, c.ElectionTimeout = timeout, timeout
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	behind.halt()
	leader.apply(t, 1, 3)
	leader.halt()
	behind.start()
	if waitLeader(t, current, startRaft(t, behind.seed)) != current {
		t.Error("elected without the committed entries")
	}
}

// Without the retry, a voter that was restarting would never learn of the election, and could not start its own.
func TestFailedVoteRequestIsRetriedInItsTerm(t *testing.T) {
	t.Parallel()
	f, voter := newFollower(t, storage.WAL)
	asked := map[uint64]bool{} // by term
	voter.serve(func(rpc raft.RPC) {
		switch req := rpc.Command.(type) {
		case *raft.RequestPreVoteRequest:
			rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term, Granted: true}, nil)
		case *raft.RequestVoteRequest:
			var err error
			if !asked[req.Term] {
				asked[req.Term], err = true, errors.New("restarting")
			}
			rpc.Respond(&raft.RequestVoteResponse{Term: req.Term, Granted: err == nil}, err)
		case *raft.AppendEntriesRequest:
			rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term, Success: true}, nil)
		}
	})
	testkit.Until(t, "n1 to be elected", func() bool { return f.raft.State() == raft.Leader })
}

// The leader may die before this node has stored any of its entries.
func TestVoterAwaitsNoResultOnceItHasHeardFromTheWinner(t *testing.T) {
	t.Parallel()
	f, winner := newFollower(t, storage.WAL)
	const term = 20 // so far beyond the log that the election gets the longest time
	if !winner.requestVote(term) {
		t.Fatal("no vote")
	}
	next := &raft.RequestPreVoteRequest{Term: term + 1, LastLogTerm: 1}
	if !f.transport.awaitsResult(next) {
		t.Error("it would interrupt the election")
	}
	if !winner.send(&raft.AppendEntriesRequest{Term: term}) {
		t.Fatal("the heartbeat was refused")
	}
	if f.transport.awaitsResult(next) {
		t.Error("it would not replace the winner")
	}
}

// A snapshot of the current term makes Raft record its sender as the leader, but leaves a candidate a candidate.
func TestCandidateVotesAfterTheSenderOfASnapshotDies(t *testing.T) {
	t.Parallel()
	f, leader, successor := newFollowerOfTwo(t)
	leader.entries(1, 2, 3, 5, 1)
	testkit.Until(t, "n1 to campaign", func() bool { return f.raft.State() == raft.Candidate })
	if resp, err := leader.snapshot(100, 5, 5); err != nil || !resp.Success {
		t.Fatalf("%+v, %v", resp, err)
	}
	id, addr := successor.to()
	testkit.Until(t, "n1 to grant a pre-vote", func() bool {
		req := &raft.RequestPreVoteRequest{RPCHeader: successor.header, Term: 6, LastLogIndex: 100, LastLogTerm: 5}
		var resp raft.RequestPreVoteResponse
		return successor.transport.RequestPreVote(id, addr, req, &resp) == nil && resp.Granted
	})
	req := &raft.RequestVoteRequest{RPCHeader: successor.header, Term: 6, LastLogIndex: 100, LastLogTerm: 5}
	var resp raft.RequestVoteResponse
	if err := successor.transport.RequestVote(id, addr, req, &resp); err != nil || !resp.Granted {
		t.Errorf("%+v, %v", resp, err)
	}
}

// The others would wait for this node, whose log is the longest.
func TestCandidateForgetsASilentLeader(t *testing.T) {
	t.Parallel()
	for name, meetLeader := range map[string]func(*testing.T, *raftNode, *fakeLeader){
		"sender of a snapshot": func(t *testing.T, f *raftNode, leader *fakeLeader) {
			testkit.Until(t, "n1 to campaign", func() bool { return f.raft.State() == raft.Candidate })
			if resp, err := leader.snapshot(100, 5, 5); err != nil || !resp.Success {
				t.Fatalf("InstallSnapshot returned %+v, %v, want success", resp, err)
			}
		},
		"winner of an early election": func(t *testing.T, f *raftNode, leader *fakeLeader) {
			f.transport.call(raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: leader.header}})
			testkit.Until(t, "n1 to campaign", func() bool { return f.raft.CurrentTerm() == 6 })
			leader.entries(5, 4, 4, 6, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, leader, restarted := newFollowerOfTwo(t)
			leader.entries(1, 2, 3, 5, 1)
			meetLeader(t, f, leader)
			restarted.serve(func(rpc raft.RPC) {
				untrusted := raft.RPCHeader{Addr: []byte(untrustedMark)}
				switch req := rpc.Command.(type) {
				case *raft.RequestPreVoteRequest:
					rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: untrusted, Term: req.Term, Granted: true}, nil)
				case *raft.RequestVoteRequest:
					rpc.Respond(&raft.RequestVoteResponse{RPCHeader: untrusted, Term: req.Term, Granted: true}, nil)
				case *raft.AppendEntriesRequest:
					rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term, Success: true}, nil)
				}
			})
			testkit.Until(t, "n1 to be elected", func() bool { return f.raft.State() == raft.Leader })
		})
	}
}
