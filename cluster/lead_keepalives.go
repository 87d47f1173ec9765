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

// The waiters of a dead node must leave their queues. So each node regularly sends the leader a keepalive, which lists
// the waiters whose clients are still connected to that node. The leader removes the waiters that no keepalive lists,
// which its log calls "unclaimed". Keepalives bypass the Raft log, because they are frequent and need no durability.
const (
	// keepaliveInterval is how often each node tells the leader which of its waiters still have a connected client.
	keepaliveInterval = 500 * time.Millisecond
	// maxMissedKeepalives is how many keepalive intervals the leader keeps a waiter whose client no node reports as
	// connected. The leader counts its own checks instead of elapsed time. Otherwise, a leader whose process was
	// suspended would wake up and remove every waiter.
	maxMissedKeepalives = int(lease.WaitAgainGrace / keepaliveInterval)
	// unreadyRounds is for how many consecutive keepalive intervals a node must be unready before it tells its waiting
	// clients to retry on another node. That applies only to requests with an idempotency key. An ordinary election
	// takes less time.
	unreadyRounds = 3
	// maxAbandoned is the most waiters that the leader removes in one log entry, which keeps the entry below maxEntry.
	// Its next check for dead waiters removes the rest.
	maxAbandoned = 50_000
)

// keepalives is the leader's record of when each waiter's node last said that its client is still connected.
type keepalives struct {
	dead atomic.Pointer[map[lease.RequestID]bool] // the waiters to remove, as of the last check

	mu    sync.Mutex
	round int
	// seen has, for each waiter, the value of round when a keepalive last listed the waiter, or else when the leader
	// first saw it.
	seen map[lease.RequestID]int
}

func (c *keepalives) record(data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; len(data) >= len(lease.RequestID{}); data = data[len(lease.RequestID{}):] {
		c.seen[lease.RequestID(data[:len(lease.RequestID{})])] = c.round
	}
}

// missed counts one more keepalive interval, and returns the waiters that no keepalive has listed for more than
// maxMissedKeepalives intervals. own has the waiters whose clients are connected to the leader itself.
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

// sweepDeadWaiters regularly finds the waiters whose clients no node reports as connected, and has the proposer remove
// them from their queues. It runs until the proposer stops.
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
		// Also look for waiters of removed nodes. The leader that removed a node may have had no time to remove them.
		p.sweepOrphans(waiting)
	}
}

// isOrphan reports whether a waiter's node was removed from the cluster, and the waiter has no idempotency key with
// which a retry could take over its position. Such a waiter is removed at once, because a grant would reach nobody, and
// block the queue for a whole TTL.
func isOrphan(w fsm.Request, members member.List) bool {
	_, isMember := members.Find(w.Node)
	return !isMember && !w.Keyed
}

// sweepOrphans makes the proposer remove, before its next entry, the waiters that no client can reach any more because
// their node has left the cluster; see isOrphan.
func (p *proposer) sweepOrphans(waiting []fsm.Request) {
	members := p.node.members()
	if slices.ContainsFunc(waiting, func(w fsm.Request) bool { return isOrphan(w, members) }) {
		p.keepalives.dead.CompareAndSwap(nil, new(map[lease.RequestID]bool))
		p.queue.wake.Notify()
	}
}

// abandon removes from their queues the waiters in dead, and those of removed nodes (see isOrphan). It returns false if
// the proposer must stop.
//
// Each waiter is removed by an Abandon command, which also ends the waiter's lease if it has just been granted. That
// would be unsafe, because the waiter's node may be alive after all, and pass the lease to its client. So these rules
// prevent a grant between the check that a waiter still waits and its Abandon:
//
//   - The entry is alone in flight, and has no other commands.
//   - The entry does not advance time, so no lease expires in it.
//   - The waiters are removed latest first, because a waiter that leaves can unblock only later waiters.
func (p *proposer) abandon(dead map[lease.RequestID]bool) bool {
	// Bring authority time up to date with an empty entry. The removal may grant leases to other waiters, and does not
	// advance time itself, so those leases would otherwise start in the past.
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
