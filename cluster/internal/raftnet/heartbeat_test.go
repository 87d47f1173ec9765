package raftnet

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/internal/testkit"
)

// A heartbeat of term 11 is being stored when a vote request for term 12 arrives.
func TestTermNeverFalls(t *testing.T) {
	t.Parallel()
	f, leader, candidate := newFollowerOfTwo(t)
	blocked, resume := f.blockNextWrite()
	defer resume()
	acknowledged := make(chan bool, 1)
	go func() { acknowledged <- leader.send(&raft.AppendEntriesRequest{Term: 11}) }()
	<-blocked
	candidate.seed.patient.Store(false)
	if candidate.requestVote(12) { // must time out
		t.Error("voted while another goroutine was changing the term")
	}
	resume()
	<-acknowledged
	testkit.Until(t, "n1 to vote", func() bool { return candidate.requestVote(12) })
	if leader.send(&raft.AppendEntriesRequest{Term: 11}) {
		t.Errorf("in term %d, want 12", f.raft.CurrentTerm())
	}
}

// A candidate hears from the leader of a later term, and then gets the vote that it was waiting for.
func TestLateVoteElectsNoLeaderOfAnothersTerm(t *testing.T) {
	t.Parallel()
	f, voter, leader := newFollowerOfTwo(t)
	asked := make(chan raft.RPC, 100)
	voter.serve(func(rpc raft.RPC) {
		switch req := rpc.Command.(type) {
		case *raft.RequestPreVoteRequest:
			rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term, Granted: true}, nil)
		default:
			asked <- rpc
		}
	})
	rpc := <-asked
	term := rpc.Command.(*raft.RequestVoteRequest).Term
	if !leader.send(&raft.AppendEntriesRequest{Term: term + 10}) {
		t.Fatal("the heartbeat was rejected")
	}
	rpc.Respond(&raft.RequestVoteResponse{Term: term, Granted: true}, nil)
	for rpc := range asked { // until its next campaign
		switch req := rpc.Command.(type) {
		case *raft.AppendEntriesRequest:
			t.Fatalf("it is %v in term %d, with a vote from term %d", f.raft.State(), req.Term, term)
		case *raft.RequestVoteRequest:
			if req.Term > term+10 {
				return
			}
		}
	}
}

func TestHeartbeatsDoNotWaitForTheDisk(t *testing.T) {
	t.Parallel()
	f, leader, _ := newFollowerOfTwo(t)
	err := f.transport.Reconfigure(func(c *raft.ReloadableConfig) { c.HeartbeatTimeout, c.ElectionTimeout = 1<<50, 1<<50 })
	if err != nil {
		t.Fatal(err)
	}
	leader.entries(1, 2, 2, 5, 1)
	blocked, resume := f.blockNextWrite()
	defer resume()
	entries := []*raft.Log{{Index: 3, Term: 5}}
	go leader.send(&raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 2, PrevLogTerm: 5, Entries: entries})
	<-blocked
	for range 3 {
		if !leader.send(&raft.AppendEntriesRequest{Term: 5}) {
			t.Fatal("the heartbeat was not acknowledged")
		}
	}
}
