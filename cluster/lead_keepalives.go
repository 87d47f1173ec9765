package cluster

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// The waiters of a dead node must leave their queues. Each node therefore claims its waiters: it regularly tells the
// leader, outside the log, whose clients are still connected to it. The leader removes the unclaimed waiters. Claims
// are frequent, and need no durability.
const (
	// keepaliveInterval is the length of a round, in which each node claims its waiters once.
	keepaliveInterval = 500 * time.Millisecond
	// maxMissedKeepalives is for how many rounds a waiter may stay unclaimed before it is removed. Counting rounds instead
	// of time keeps a leader whose process was suspended from removing every waiter.
	maxMissedKeepalives = int(lease.WaitAgainGrace / keepaliveInterval)
	// unreadyRounds is for how many consecutive rounds of claims a node is unready before it tells its waiting clients
	// that have idempotency keys to retry on another node. An ordinary election is shorter.
	unreadyRounds = 3
	// maxAbandoned is the most waiters that one round removes, which keeps the log entry below maxEntry. The next round
	// removes the rest.
	maxAbandoned = 50_000
)

// keepalives is the leader's record of when each waiter's node last said that its client is still connected.
type keepalives struct {
	dead atomic.Pointer[map[lease.RequestID]bool] // the waits that the last sweep found unclaimed

	mu    sync.Mutex
	round int
	seen  map[lease.RequestID]int // the round in which each wait was last claimed or first seen
}

func (c *keepalives) record(data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; len(data) >= len(lease.RequestID{}); data = data[len(lease.RequestID{}):] {
		c.seen[lease.RequestID(data[:len(lease.RequestID{})])] = c.round
	}
}

// missed starts a round of claims, and returns the waiters that no node has claimed for more than maxMissedKeepalives. own
// has the waiters whose clients are connected to the leader itself.
func (c *keepalives) missed(waiting []fsm.Request, own []lease.RequestID) (ids []lease.RequestID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.round++
	for _, id := range own {
		c.seen[id] = c.round
	}
	seen := make(map[lease.RequestID]int, len(waiting))
	for _, w := range waiting {
		last, ok := c.seen[w.ID]
		if !ok {
			last = c.round
		}
		if c.round-last > maxMissedKeepalives {
			ids = append(ids, w.ID)
		}
		seen[w.ID] = last
	}
	c.seen = seen
	return ids
}

// sweepDeadWaiters finds, in each round, the waiters that no node claims, and has the proposer remove them. It runs until
// the proposer stops.
func (p *proposer) sweepDeadWaiters() {
	n := p.node
	for p.pause(keepaliveInterval) {
		if n.machine.Info().Waiters == 0 {
			continue
		}
		dead, waiting := map[lease.RequestID]bool{}, n.machine.Query(fsm.Waiting{}).Requests
		for _, id := range p.keepalives.missed(waiting, n.waits.ids()) {
			dead[id] = true
		}
		if len(dead) > 0 {
			p.keepalives.dead.Store(&dead)
			p.queue.wake.Notify()
		}
		p.sweepOrphans(waiting) // an earlier leader may have removed a waiter's node from the cluster
	}
}

// isOrphan reports whether a waiter's node was removed, and no retry can take over its position. An orphan gets no
// grace period, because a grant would reach nobody, and block the queue for a whole TTL.
func isOrphan(w fsm.Request, members member.List) bool {
	_, isMember := members.Find(w.Node)
	return !isMember && !w.Keyed
}

// sweepOrphans makes the proposer call abandon before its next entry, if any of the waiters is an orphan.
func (p *proposer) sweepOrphans(waiting []fsm.Request) {
	members := p.node.members()
	if slices.ContainsFunc(waiting, func(w fsm.Request) bool { return isOrphan(w, members) }) {
		p.keepalives.dead.CompareAndSwap(nil, new(map[lease.RequestID]bool))
		p.queue.wake.Notify()
	}
}

// abandon removes unclaimed waiters and orphans from their queues. It returns false if the proposer must stop.
//
// An Abandon would also end a grant, which the waiter's node may be alive to deliver. So nothing may grant a waiter
// between the check that it still waits and its Abandon. The entry is therefore alone in flight, has no other
// commands, does not advance time, and starts with the last arrival, because a waiter that leaves unblocks only later
// ones.
func (p *proposer) abandon(dead map[lease.RequestID]bool) bool {
	// Advance time with an empty entry first, so that the leases of the next waiters do not start in the past.
	if !p.drain() || !p.commit(nil, p.at) {
		return false
	}
	var calls []*call
	members := p.node.members()
	for _, w := range slices.Backward(p.node.machine.Query(fsm.Waiting{}).Requests) {
		if (dead[w.ID] || isOrphan(w, members)) && len(calls) < maxAbandoned {
			p.node.logger.Info("removing unclaimed waiter from queue", "request", w.ID)
			calls = append(calls, ownCall(fsm.Abandon{Request: w.ID}))
		}
	}
	return len(calls) == 0 || p.commit(calls, func(time.Time) int64 { return p.info.Now })
}
