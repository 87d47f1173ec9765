package raftnet

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/task"
)

// automaticMark identifies a leadership transfer that no operator asked for. It replaces the address in the TimeoutNow
// request, which Raft does not read.
const automaticMark = "automatic"

// HandOver waits until a follower has the whole log, then tells it to campaign. The caller must append no entries until
// the election is over, or the follower loses the election. automatic means that no operator asked for the transfer.
// If an operator did ask, the follower learns that through its callback Transport.Chosen.
//
// HandOver replaces Raft's LeadershipTransfer, which blocks forever on its second attempt at an unresponsive follower
// (v1.7.3, leadershipTransfer). Raft then refuses every entry, even in later terms.
func (t *Transport) HandOver(ctx context.Context, id raft.ServerID, addr raft.ServerAddress, automatic bool) error {
	r, f := t.raft(), t.follower(id)
	term := r.CurrentTerm()
	for !f.has(term, r.LastIndex()) {
		if !t.replicates(id, addr, term) {
			return raft.ErrNotLeader
		}
		if !task.Sleep(ctx, time.Millisecond) {
			return fmt.Errorf("it has not stored the latest entries: %w", ctx.Err())
		}
	}
	req := &raft.TimeoutNowRequest{RPCHeader: t.header()}
	if automatic {
		req.Addr = []byte(automaticMark)
	}
	sent := make(chan error, 1)
	go func() { sent <- t.TimeoutNow(id, addr, req, &raft.TimeoutNowResponse{}) }()
	select {
	case err := <-sent:
		return err
	case <-ctx.Done():
		return fmt.Errorf("it does not respond: %w", ctx.Err())
	}
}

// StepDown ends this node's leadership of term, and lets the other voters campaign first. It returns false if Raft
// does not respond before ctx is done.
func (t *Transport) StepDown(ctx context.Context, term uint64) bool {
	select {
	case t.received <- raft.RPC{Command: t.moveTo(term + 1), RespChan: make(chan raft.RPCResponse, 1)}:
		// Do not campaign until the other voters have had time to do so.
		t.abstainUntil.Store(time.Now().Add(3 * t.timeout))
		return true
	case <-ctx.Done():
		return false
	}
}

// moveTo returns a request that makes Raft a follower in term, because Raft has no method for that. The request claims
// an empty log, and so earns no vote.
func (t *Transport) moveTo(term uint64) *raft.RequestVoteRequest {
	return &raft.RequestVoteRequest{RPCHeader: t.header(), Term: term, LeadershipTransfer: true}
}
