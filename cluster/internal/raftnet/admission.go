package raftnet

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
)

// This file applies trust to a leader that is already elected. While a leader is suspended, the others can elect a
// successor, and then be restored from copies that still follow the first leader. Raft's timer would depose that
// leader, but may not have run. So a leader sends nothing to a process until it has admitted it, for one of these
// reasons:
//
//   - The process is trusted, so it would remember a later term.
//   - This node reached it in an earlier term. The election then came after its start, and trust.go applies.
//   - A quorum has accepted heartbeats that were sent after its start. All of those nodes were admitted, so there was
//     no later leader for it to forget.
//
// No connection outlives its process, so the rule is applied to connections. It thus covers every kind of request, and
// followers of every release. A leader that cannot admit a quorum loses its contact with them, and steps down.

// process is another node from one start to its exit, as identified by its run ID.
type process struct {
	run    string
	seenIn uint64 // this node's term after its first handshake with the process
	// seenAt is the time of that first handshake. It is compared only with other readings of the monotonic clock, which
	// may stop while the machine is suspended.
	seenAt   time.Time
	admitted atomic.Bool
}

// admittingLayer dials connections on which a leader writes only to an admitted process.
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

// Write delays a leader's request until the receiving process is admitted, and lets a candidate's request through. It
// decides by the request's first byte, not by this node's state, which may have changed since Raft made the request. A
// candidate's request fits one write, so every write before the admission starts a request.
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

// admit waits until p is admitted. It fails if this node stops leading first.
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
