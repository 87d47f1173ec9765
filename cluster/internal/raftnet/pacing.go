package raftnet

import (
	"net"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// The bytes of entries that may be in flight to one follower are limited. That limit adapts to the follower's link,
	// between minAppendBytes and maxAppendBytes.
	minAppendBytes = 256 << 10
	maxAppendBytes = 16 << 20
	// slowestLink is the speed, in bytes per second, of the slowest supported network link. A request's deadline is
	// extended by the time that its bytes take at this speed, because even one entry can exceed a MiB.
	slowestLink = 128 << 10
)

// transferTime returns how much longer than rpcTimeout a request of that size may take.
func transferTime(bytes int) time.Duration { return time.Duration(bytes) * time.Second / slowestLink }

// LimitAppends lowers the most bytes in flight to each follower. It must be called before Raft starts.
func (t *Transport) LimitAppends(bytes int) { t.maxBytes = min(bytes, maxAppendBytes) }

// fitAppend returns the leading entries that fill limit bytes, or all entries if they are smaller. full reports whether
// the limit was reached. Raft itself limits only the number of entries in a request. The transport can safely shorten a
// request in place, because Raft reads it again after the call, and continues after its last remaining entry.
func fitAppend(entries []*raft.Log, limit int) (_ []*raft.Log, full bool) {
	size := 0
	for i, entry := range entries {
		if size += len(entry.Data); size >= limit {
			return entries[:i+1], true
		}
	}
	return entries, false
}

// nextLimit returns a follower's new limit of bytes in flight, given the result of the last request. The limit keeps
// requests well within rpcTimeout, so that a follower on a slow link makes steady progress and its heartbeats are not
// queued behind megabytes.
func nextLimit(limit int, full bool, took time.Duration, err error) int {
	switch {
	case err != nil:
		return minAppendBytes
	case took > rpcTimeout/2:
		return max(limit/2, minAppendBytes)
	case full && took < rpcTimeout/8:
		return min(2*limit, maxAppendBytes)
	}
	return limit
}

// pacedLayer dials connections whose deadlines grow with the bytes written.
type pacedLayer struct{ raft.StreamLayer }

func (l pacedLayer) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := l.StreamLayer.Dial(addr, timeout)
	if err != nil {
		return nil, err
	}
	return &pacedConn{Conn: conn}, nil
}

// pacedConn is a connection that extends its deadline according to the size of each write. It is used by one RPC at a
// time, which sets a deadline before it writes.
type pacedConn struct {
	net.Conn
	deadline time.Time
}

func (c *pacedConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

func (c *pacedConn) Write(b []byte) (int, error) {
	// Small requests need no more time, and are too frequent to reset a timer for.
	if extra := transferTime(len(b)); extra > rpcTimeout/100 && !c.deadline.IsZero() {
		if err := c.SetDeadline(c.deadline.Add(extra)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}
