package cluster

import (
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// unknownAge is the age of the state until the node has heard from a leader.
const unknownAge = time.Duration(math.MaxInt64)

// errNeverCurrent refuses stale reads after a restart. The log is not applied until a leader reports the
// commit index, so the state could be arbitrarily old.
var errNeverCurrent = unavailable("this node has not heard from a leader since it started")

// age returns an upper bound on the age of the state: it has everything acknowledged before that long ago.
func (n *Node) age() time.Duration {
	if n.leader.established() && n.raft.Load().State() == raft.Leader && len(n.members()) == 1 {
		return 0 // no other node can lead
	}
	return n.freshness.age(n.machine.Info().Index)
}

// freshness tracks how current the state is. A leader learns it from its commits. A follower probes the
// leader and counts from when it asked, so clocks are never compared.
type freshness struct {
	mu sync.Mutex
	at time.Time // the state has everything acknowledged before this
	// The same holds for pendingAt once pendingIndex has been applied.
	pendingAt    time.Time
	pendingIndex uint64

	catchUp catchUpRecord
}

// mark records that the state has everything acknowledged before t.
func (c *freshness) mark(t time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.After(c.at) {
		c.at = t
	}
}

// markAt is like mark, but takes effect once index has been applied. An earlier pending mark is kept, because
// it takes effect sooner.
func (c *freshness) markAt(t time.Time, index, applied uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settle(applied)
	if c.pendingAt.IsZero() {
		c.pendingAt, c.pendingIndex = t, index
		c.settle(applied)
	}
}

// confirmed reports whether anything was marked since the start, which proves that this node has been a member.
func (c *freshness) confirmed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.at.IsZero() || !c.pendingAt.IsZero()
}

func (c *freshness) settle(applied uint64) {
	if c.pendingAt.IsZero() || applied < c.pendingIndex {
		return
	}
	if c.pendingAt.After(c.at) {
		c.at = c.pendingAt
	}
	c.pendingAt = time.Time{}
}

func (c *freshness) age(applied uint64) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settle(applied)
	if c.at.IsZero() {
		return unknownAge
	}
	return time.Since(c.at)
}

// verifyInterval is how often an idle leader confirms that it still leads.
const verifyInterval = 100 * time.Millisecond

// verifyLeadership keeps an idle leader's age low.
func (p *proposer) verifyLeadership() {
	n := p.node
	for p.pause(verifyInterval) {
		if n.freshness.age(0) >= verifyInterval {
			_ = n.await(p.ctx, n.raft.Load().VerifyLeader()) // only to send heartbeats now
			n.freshness.mark(n.transport.LedAt(p.term))
		}
	}
}
