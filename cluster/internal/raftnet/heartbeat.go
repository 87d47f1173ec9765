package raftnet

import (
	"time"

	"github.com/hashicorp/raft"
)

// SetHeartbeatHandler implements raft.Transport, and ignores Raft's handler. That handler changes term and state
// concurrently with the main goroutine, so a term can fall or have two leaders (hashicorp/raft#695).
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(t.heartbeat)
}

// heartbeat acknowledges a heartbeat of the current term without waiting for Raft, and queues a copy for it. If
// heartbeats waited behind a follower's fsync, a slow disk would cost the leader its quorum.
func (t *Transport) heartbeat(rpc raft.RPC) {
	r, req := t.raft(), rpc.Command.(*raft.AppendEntriesRequest)
	if r == nil || r.State() != raft.Follower || r.CurrentTerm() != req.Term {
		if !t.refuseOtherBranch(rpc) {
			t.pass(rpc)
		}
		return
	}
	t.heardAt.Store(new(time.Now()))
	rpc.Respond(&raft.AppendEntriesResponse{
		RPCHeader: t.header(), Term: req.Term, LastLog: r.LastIndex(), Success: true,
	}, nil)
	select {
	case t.heartbeats <- raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)}:
	default: // one is already queued
	}
}

// silence returns how long the leader has sent nothing. Raft's LastContact alone also ages while Raft is busy.
func (t *Transport) silence(r *raft.Raft) time.Duration {
	silence := time.Since(r.LastContact())
	if at := t.heardAt.Load(); at != nil {
		silence = min(silence, time.Since(*at))
	}
	return silence
}
