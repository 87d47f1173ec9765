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

// The waiters of a dead node must leave their queues. Each node therefore claims its waits with the leader,
// outside the log, and the leader abandons the unclaimed ones. Claims are frequent, and need no durability.
const (
	// claimInterval is the length of a round.
	claimInterval = 500 * time.Millisecond
	// unclaimedRounds is how many rounds a waiter may miss. Counting rounds instead of time keeps a paused
	// leader from dropping everyone.
	unclaimedRounds = int(lease.WaitAgainGrace / claimInterval)
	// unreadyRounds is how many consecutive rounds a node is unready before it sends keyed waits elsewhere.
	// An ordinary election is shorter.
	unreadyRounds = 3
	// maxAbandoned keeps a round's entry below maxEntry. The next round takes the rest.
	maxAbandoned = 50_000
)

// claims is the leader's record of claimed waits.
type claims struct {
	unclaimed atomic.Pointer[map[lease.RequestID]bool] // the waits that the last sweep found unclaimed

	mu    sync.Mutex
	round int
	seen  map[lease.RequestID]int // the round in which each wait was last claimed or first seen
}

func (c *claims) record(data []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; len(data) >= len(lease.RequestID{}); data = data[len(lease.RequestID{}):] {
		c.seen[lease.RequestID(data[:len(lease.RequestID{})])] = c.round
	}
}

// missed starts a round and returns the waiters that have been unclaimed for too long.
func (c *claims) missed(waiting []fsm.Request, own []lease.RequestID) (ids []lease.RequestID) {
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
		if c.round-last > unclaimedRounds {
			ids = append(ids, w.ID)
		}
		seen[w.ID] = last
	}
	c.seen = seen
	return ids
}

// sweepUnclaimed finds unclaimed waiters for the proposer to abandon, until the proposer stops.
func (p *proposer) sweepUnclaimed() {
	n := p.node
	for p.pause(claimInterval) {
		if n.machine.Info().Waiters == 0 {
			continue
		}
		unclaimed, waiting := map[lease.RequestID]bool{}, n.machine.Query(fsm.Waiting{}).Requests
		for _, id := range p.claims.missed(waiting, n.waits.ids()) {
			unclaimed[id] = true
		}
		if len(unclaimed) > 0 {
			p.claims.unclaimed.Store(&unclaimed)
			p.queue.wake.Notify()
		}
		p.sweepOrphans(waiting) // in case an earlier leader removed their node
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
		p.claims.unclaimed.CompareAndSwap(nil, new(map[lease.RequestID]bool))
		p.queue.wake.Notify()
	}
}

// abandon removes unclaimed waiters and orphans from their queues. It returns false if the proposer must stop.
//
// An Abandon would also end a grant, which the waiter's node may be alive to deliver. So nothing may grant a waiter
// between the check that it still waits and its Abandon. The entry is therefore alone in flight, has no other
// commands, does not advance time, and starts with the last arrival, because a waiter that leaves unblocks only later
// ones.
func (p *proposer) abandon(unclaimed map[lease.RequestID]bool) bool {
	if !p.drain() || !p.commit(nil, p.at) { // so that grants to the next waiters do not start in the past
		return false
	}
	var calls []*call
	members := p.node.members()
	for _, w := range slices.Backward(p.node.machine.Query(fsm.Waiting{}).Requests) {
		if (unclaimed[w.ID] || isOrphan(w, members)) && len(calls) < maxAbandoned {
			p.node.logger.Info("removing unclaimed waiter from queue", "request", w.ID)
			calls = append(calls, ownCall(fsm.Abandon{Request: w.ID}))
		}
	}
	return len(calls) == 0 || p.commit(calls, func(time.Time) int64 { return p.info.Now })
}
