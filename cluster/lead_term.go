package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/hint"
)

// leadLayer adds what a node needs to append to the log while it leads.
type leadLayer struct {
	safetyLayer
	proposer  atomic.Pointer[proposer] // nil unless this node leads
	stepDowns atomic.Int32             // step-downs for lack of progress, since this node last began to serve
	appending task.Lock                // held while entries are in flight, and during a leadership transfer
	// transfers counts the leadership transfers that wait for the lock appending. No new entry is started meanwhile.
	transfers atomic.Int32
	changing  task.Lock // held for a change of the members, or of a setting that depends on them
}

// established reports whether this node leads and a quorum has confirmed its digest.
func (n *leadLayer) established() bool {
	p := n.proposer.Load()
	return p != nil && p.ready.Load()
}

// proposerFor returns the proposer that appends requests to the log in term, or nil if this node does not lead in that
// term. Before it returns nil, it reads Raft's state again, because a follower's request can arrive before this node
// has noticed its own election.
func (n *leadLayer) proposerFor(term uint64) *proposer {
	p := n.proposer.Load()
	if p == nil || p.term != term {
		n.leader.observe()
		p = n.proposer.Load()
	}
	if p == nil || p.term != term {
		return nil
	}
	return p
}

// updateProposer starts a proposer, which appends requests to the log, if this node has become the leader. It stops a
// proposer whose term is over, and replaces one that has failed.
func (n *leadLayer) updateProposer(now *leaderView) {
	if p := n.proposer.Load(); p != nil && (!now.self || p.term != now.term || p.ctx.Err() != nil) {
		n.proposer.Store(nil)
		p.stop()
	}
	if now.self && n.proposer.Load() == nil && n.ctx.Err() == nil {
		if p := n.newProposer(now.term); n.spawn(p.run) {
			n.proposer.Store(p)
		}
	}
}

// verifyInterval is how often an idle leader confirms that it still leads.
const verifyInterval = 100 * time.Millisecond

// verifyLeadership confirms with heartbeats that an idle leader still leads. Without commits, the leader has no other
// proof that its state is current, and the age that it reports for that state would keep growing.
func (p *proposer) verifyLeadership() {
	n := p.node
	for p.pause(verifyInterval) {
		if n.freshness.age() >= verifyInterval {
			// Call VerifyLeader only to make Raft send heartbeats at once. Its result does not prove that this node
			// still leads, because it counts nonvoters and responses to earlier requests. The proof comes from
			// Transport.LedAt instead.
			_ = n.await(p.ctx, n.raft.Load().VerifyLeader())
			n.freshness.mark(leaderMark{at: n.transport.LedAt(p.term), term: p.term})
		}
	}
}

// maxStallDoublings limits how many times a leader doubles its wait before it steps down for lack of progress. The
// longest wait is 40 s, which is enough to send the largest log entry over the slowest supported link (128 KiB/s).
const maxStallDoublings = 3

// watchStall makes the leader step down if an operation takes longer than stallTimeout. It returns the function to call
// when the operation ends.
func (p *proposer) watchStall() (done func()) {
	timer := time.AfterFunc(p.node.stallTimeout(), func() {
		p.stalls.Add(1)
		p.node.spawn(p.stepDown)
	})
	return func() {
		if !timer.Stop() {
			p.stalls.Add(-1)
		}
	}
}

// stepDown lets another node lead when this leader makes no progress, and stops this node if Raft cannot even step
// down.
//
// The cause may be a large entry on a slow link, whose transfer starts again in each new term. So if this node is
// elected again and still cannot commit, it waits twice as long each time, which lets the transfer finish.
func (p *proposer) stepDown() {
	n := p.node
	longer := n.stallTimeout() * (1<<min(n.stepDowns.Load(), maxStallDoublings) - 1)
	if !p.pause(longer) || p.stalls.Load() <= 0 {
		return
	}
	// Keep leading in two cases. If the disk has stalled, this node has already stopped its heartbeats, which lets the
	// others elect a leader, and the disk may recover. If this node is the only voter, it has no successor.
	if n.store.Stalled() || len(n.members().Voters()) == 1 {
		return
	}
	ctx, cancel := context.WithTimeout(p.ctx, n.stallTimeout())
	defer cancel()
	if n.transport.StepDown(ctx, p.term) {
		n.stepDowns.Add(1)
		n.logger.Error("stepping down: this leader has made no progress", "term", p.term,
			"for", n.stallTimeout()+longer)
	} else if p.ctx.Err() == nil && !n.store.Stalled() {
		n.fail(hint.With(errors.New("the leader can neither commit nor step down"), "start the node again"))
	}
}
