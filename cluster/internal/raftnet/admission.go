package raftnet

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
)

// This file keeps a replaced leader from serving again with followers that were restored from earlier copies. While a
// leader's machine is suspended, the others can elect a successor, and then be restored from copies that still follow
// the old leader. Raft's timer would depose the old leader, but may not have run. So a leader sends nothing to another
// node's process until it has admitted that process. Admission takes proof that no restore has made the process forget
// a leader who was elected after this one. Any of these is a proof:
//
//   - The process is trusted: it is sure to have everything that it ever stored, including any later term.
//   - This node reached the process in an earlier term. This node's election then came after the process started, so
//     the rules for elections in trust.go cover it.
//   - A quorum has accepted heartbeats that were sent after the process started. All nodes of that quorum were
//     admitted, so one of them would have known of a later leader. There was thus none for the process to forget.
//
// No connection outlives its process, so the rule is applied to connections. It thus covers every kind of request, and
// followers of every release. A leader that cannot admit a quorum loses contact with its followers, and steps down.

// process is another node from one start to its exit, as identified by its run ID.
type process struct {
	run    string
	seenIn uint64 // this node's term just after its first handshake with the process
	// seenAt is the time of this node's first handshake with the process. It is compared only with other readings of
	// the monotonic clock, which may stop while the machine is suspended.
	seenAt   time.Time
	admitted atomic.Bool
}

// admittingLayer dials connections that hold back a leader's requests until the receiving process is admitted. A
// process is admitted once it is certain that no restore of its disk has made it forget a leader who was elected after
// this node.
type admittingLayer struct {
	raft.StreamLayer
	transport *Transport
}

func (l admittingLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := l.StreamLayer.Dial(addr, timeout)
	if err != nil {
		return nil, err
	}
	return &admittingConn{conn, l.transport, l.transport.processOf(conn.(*peer.RaftConn).Remote)}, nil
}

type admittingConn struct {
	net.Conn
	transport *Transport
	process   *process
}

// Write delays a leader's request until admit has ruled out that the receiver, through a restore of its disk, has
// forgotten a leader who was elected after this node. Requests for votes and pre-votes pass at once.
//
// Write recognizes those requests by their first byte, not by this node's state, which may have changed since Raft made
// the request. Until admit has succeeded, b always begins a request, because only vote requests have passed, and each
// fits in one write.
func (c *admittingConn) Write(b []byte) (int, error) {
	if len(b) > 0 && b[0] != requestVoteRPC && b[0] != requestPreVoteRPC {
		if err := c.transport.admit(c.process); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}

// processOf returns the process that has just reported s in a handshake.
func (t *Transport) processOf(s peer.Status) *process {
	f := t.follower(s.ServerID)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.process == nil || f.process.run != s.Run {
		f.process, f.match = &process{run: s.Run, seenAt: time.Now()}, 0
		if r := t.raft(); r != nil {
			f.process.seenIn = r.CurrentTerm()
		}
		f.stream.close()
	}
	if t.PeerTrusted(s) {
		f.process.admitted.Store(true)
	}
	return f.process
}

// admit waits until it is safe for this leader to send requests to p. p may have started on an earlier copy of its
// disk, and so have forgotten a leader who was elected after this node. The top of this file lists what rules that out.
// admit fails if this node stops leading first.
func (t *Transport) admit(p *process) error {
	r := t.raft()
	if p.admitted.Load() || r == nil {
		return nil
	}
	for term := r.CurrentTerm(); t.checkTerm(term) == nil; {
		if p.admitted.Load() || p.seenIn < term || t.LedAt(term).After(p.seenAt) {
			p.admitted.Store(true)
			return nil
		}
		if !task.Sleep(t.ctx, pollInterval) {
			return raft.ErrTransportShutdown
		}
	}
	return raft.ErrLeadershipLost
}
