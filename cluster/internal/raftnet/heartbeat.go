package raftnet

import (
	"slices"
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
	t.noteLeader(req.Term)
	if r == nil || r.State() != raft.Follower || r.CurrentTerm() != req.Term {
		if !t.refuseOtherBranch(rpc) {
			t.pass(rpc)
		}
		return
	}
	t.heardAt.Store(time.Now())
	rpc.Respond(&raft.AppendEntriesResponse{
		RPCHeader: t.header(), Term: req.Term, LastLog: r.LastIndex(), Success: true,
	}, nil)
	select {
	case t.heartbeats <- raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)}:
	default: // a heartbeat is already queued
	}
}

// silence returns how long the leader has sent nothing. Raft's LastContact alone also ages while Raft is busy.
func (t *Transport) silence(r *raft.Raft) time.Duration {
	return min(time.Since(r.LastContact()), time.Since(t.heardAt.Load()))
}

// Leader is Raft's LeaderWithID, except that a candidate forgets a silent leader, as a follower does. A node can stay a
// candidate although it has a leader: when it gets a snapshot, or gets entries during an election that TimeoutNow
// started. Raft records the sender as the leader, and would keep naming it until the next term, even if it dies.
func (t *Transport) Leader() (raft.ServerAddress, raft.ServerID) {
	r := t.raft()
	if r.State() == raft.Candidate && t.silence(r) >= t.timeout {
		return "", ""
	}
	return r.LeaderWithID()
}

// heard records the response to a heartbeat. sent is when the heartbeat left this node.
func (f *follower) heard(sent time.Time, term uint64, accepted bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.heartbeatAt = time.Now()
	f.heartbeats.add(f.heartbeatAt.Sub(sent))
	// Use the fastest recent heartbeat, so that delays on a busy machine are not mistaken for network latency.
	f.roundTrip = f.heartbeats.least()
	if accepted {
		f.followedTerm, f.followedAt = term, sent
	}
}

// LedAt returns the latest time at which term's leader is known to have had no successor, or zero. A quorum has
// accepted heartbeats that were sent after that time.
//
// The result of Raft's VerifyLeader (v1.7.3) proves less: it counts nonvoters, and responses to earlier requests.
func (t *Transport) LedAt(term uint64) time.Time {
	var times []time.Time
	voters, needed := t.otherVoters()
	// A sole voter needs no heartbeats. Read the clock before checking the term, so that this node still led at the
	// returned time.
	now := time.Now()
	if needed == 0 && t.checkTerm(term) == nil {
		return now
	}
	for _, f := range voters {
		f.mu.Lock()
		if f.followedTerm == term {
			times = append(times, f.followedAt)
		}
		f.mu.Unlock()
	}
	// Check last that this node still leads in term. Otherwise the voters that were read above could be from a later
	// leader's configuration.
	if needed == 0 || len(times) < needed || t.checkTerm(term) != nil {
		return time.Time{}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times[len(times)-needed]
}
