package cluster

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
)

// Leader priorities play no part in elections. Once a leader has led for 10 s, it transfers leadership to a voter with
// a higher priority. That voter must have been fit to lead, without a restart, for its whole waiting period. The period
// doubles each time that a transfer to the voter fails, or the voter leads for less than ten minutes.
//
// Every node tracks the waiting periods of the others, because any node may lead next. A node cannot track its own
// period, because each crash would make it forget its earlier failures. The periods are kept only in memory, so
// priorities need no feature level.
//
// Before a transfer, the leader makes all nodes write to disk, because only writes reveal a slow disk. Otherwise, in an
// idle cluster, a node with a slow disk would get leadership, notice its disk, give leadership up, and get it again
// once its slow writes were forgotten.
//
// A transfer tells its target whether an operator asked for it, so that the target does not hand leadership straight
// back. The old leader cannot be relied on to remember the operator's choice, because an operator usually transfers
// leadership in order to stop that node.

const (
	// waitingPeriod is how long a voter must be fit to lead before priorities move leadership to it. It doubles after
	// each failed transfer to that voter, and each time that the voter leads only briefly.
	waitingPeriod = 10 * time.Second
	// The following factors give times as multiples of waitingPeriod, so that tests can shorten all the times together.
	maxWaitingFactor   = 360 // a voter's waiting period stops doubling at an hour
	stableLeaderFactor = 60  // a node that leads for ten minutes gets the shortest waiting period again
	chosenLeaderFactor = 60  // a leader that an operator chose stays for ten minutes
)

// preference moves leadership to the voter with the highest Config.LeaderPriority.
type preference struct {
	node     *memberLayer
	chosenAt task.Value[time.Time] // when an operator last made this node the leader
	// withheld says, by node ID, why this leader does not yet transfer leadership to each voter that priorities prefer.
	withheld task.Value[map[string]peer.Withheld]

	mu       sync.Mutex
	records  map[raft.ServerID]voterRecord
	leader   raft.ServerID // the last known leader, or the target of this node's handover
	ledSince time.Time
}

// voterRecord is what a node has seen of another voter.
type voterRecord struct {
	priority int
	run      string    // the voter's run ID, which changes each time that its process starts
	fitSince time.Time // zero while the voter is not fit to lead
	unfit    string    // why the voter is not fit to lead
	failures int       // consecutive times that the voter led only briefly, or a transfer to it failed
}

func (p *preference) unit() time.Duration {
	return cmp.Or(p.node.cfg.hooks.waitingPeriod, waitingPeriod)
}

func (p *preference) noteChosen() { p.chosenAt.Store(time.Now()) }

// run tracks whether each voter is fit to lead. While this node leads, run also transfers leadership to a voter with a
// higher priority, once that voter has been fit for long enough.
func (p *preference) run() {
	n := p.node
	ticker := time.NewTicker(p.unit() / 10)
	defer ticker.Stop()
	for {
		l := n.leader.current()
		if l.known() {
			p.noteLeader(l.id)
		}
		p.noteFitness()
		if l.self && n.established() {
			p.lead(l)
		} else {
			p.withheld.Store(nil)
		}
		select {
		case <-l.changed:
		case <-ticker.C:
		case <-n.ctx.Done():
			return
		}
	}
}

// lead transfers leadership to a voter that priorities prefer if that is due, and otherwise records what delays the
// transfer.
func (p *preference) lead(l *leaderView) {
	to, due, withheld := p.decide()
	p.withheld.Store(withheld)
	if due {
		p.handOver(l, to)
		return
	}
	for _, w := range withheld {
		if !w.Until.IsZero() && time.Until(w.Until) <= p.unit() {
			// A transfer is due soon. Send a read, which adds a log entry and so makes every node write to disk. A node
			// learns only from writes that its disk is too slow to lead, and an idle cluster has none.
			p.node.dispatch(l, newCall(request{kind: callRead}))
			return
		}
	}
}

// noteLeader records that id leads. If the previous leader led only briefly, its waiting period doubles. That is the
// time for which it must be fit to lead before its priority makes it the leader again.
func (p *preference) noteLeader(id raft.ServerID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if id == p.leader {
		return
	}
	if r, ok := p.records[p.leader]; ok {
		r.failures++
		if time.Since(p.ledSince) >= stableLeaderFactor*p.unit() {
			r.failures = 0
		}
		r.fitSince = time.Time{}
		p.records[p.leader] = r
	}
	p.leader, p.ledSince = id, time.Now()
}

// noteFitness updates, from the latest polls, the record of whether each voter is fit to lead.
func (p *preference) noteFitness() {
	n := p.node
	voters := n.members().Voters().Without(n.cfg.NodeID)
	responding := n.peers.AllSince(voters, time.Now().Add(-peer.RecentContact))
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.records, func(id raft.ServerID, _ voterRecord) bool { return !voters.Has(id) })
	for _, m := range voters {
		r := p.records[m.ServerID()]
		s, responds := responding[m.ID]
		if responds {
			r.priority = s.LeaderPriority
		}
		if r.unfit = p.whyUnfit(m.ID, responding); r.unfit != "" {
			r.fitSince = time.Time{}
		} else if r.fitSince.IsZero() || r.run != s.Run {
			r.run, r.fitSince = s.Run, time.Now()
		}
		p.records[m.ServerID()] = r
	}
}

// whyUnfit returns why a voter should not lead. It returns "" if the voter could win an election quickly, and then
// serve all voters that are healthy now. An unhealthy voter's list of unreachable nodes is ignored, because a voter
// that is quarantined for divergence polls nobody, and lists all others.
func (p *preference) whyUnfit(id string, responding map[string]peer.Status) string {
	switch s := responding[id]; {
	case !s.Healthy:
		return "it is not healthy"
	case s.Paused:
		return "it is paused"
	case s.SlowDisk:
		return "its disk is slow"
	case slices.Contains(s.Unreachable, p.node.cfg.NodeID):
		return "it cannot reach " + p.node.cfg.NodeID
	}
	for _, other := range slices.Sorted(maps.Keys(responding)) {
		switch theirs := responding[other]; {
		case !theirs.Healthy:
		case slices.Contains(responding[id].Unreachable, other):
			return "it cannot reach " + other
		case slices.Contains(theirs.Unreachable, id):
			return other + " cannot reach it"
		}
	}
	return ""
}

// waitingPeriodOf returns how long a voter must be fit to lead before priorities move leadership to it.
func (p *preference) waitingPeriodOf(r voterRecord) time.Duration {
	return min(p.unit()<<min(r.failures, 16), maxWaitingFactor*p.unit())
}

// effectivePriority returns a voter's leader priority if the voter has been fit to lead for long enough (see
// waitingPeriodOf), and otherwise 0.
func (p *preference) effectivePriority(m member.Member) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.records[m.ServerID()]
	if r.fitSince.IsZero() || time.Since(r.fitSince) < p.waitingPeriodOf(r) {
		return 0
	}
	return r.priority
}

// decide returns the voter to which this node should transfer leadership now, if due is true. withheld says why other
// voters with a higher priority than this node's must wait. If this node has a priority above zero but its disk is
// slow, every voter counts as having a higher priority.
func (p *preference) decide() (to member.Member, due bool, withheld map[string]peer.Withheld) {
	own := p.node.cfg.LeaderPriority
	if own > 0 && p.node.disk.warning() != "" {
		own = -1
	}
	voters, withheld := p.node.successors(), map[string]peer.Withheld{}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range voters {
		r, known := p.records[m.ServerID()]
		if !known || r.priority <= own {
			continue
		}
		if w := p.obstacle(r); w.Reason != "" {
			withheld[m.ID] = w
		} else if !due {
			to, due = m, true
		}
	}
	return to, due, withheld
}

// obstacle returns the reason that delays a handover to a voter the longest, or the zero value if there is none. The
// caller holds p.mu.
func (p *preference) obstacle(r voterRecord) (w peer.Withheld) {
	if r.fitSince.IsZero() {
		return peer.Withheld{Reason: cmp.Or(r.unfit, "it has just led")}
	}
	waitFor := func(since time.Time, d time.Duration, reason string) {
		if until := since.Add(d); until.After(time.Now()) && until.After(w.Until) {
			w = peer.Withheld{Reason: reason, Until: until}
		}
	}
	period := fmt.Sprint("its waiting period is ", p.waitingPeriodOf(r))
	if r.failures > 0 {
		period += ", because it has led only briefly or a handover has failed"
	}
	waitFor(r.fitSince, p.waitingPeriodOf(r), period)
	waitFor(p.ledSince, p.unit(), fmt.Sprint(p.node.cfg.NodeID, " has led for less than ", p.unit()))
	waitFor(p.chosenAt.Load(), chosenLeaderFactor*p.unit(), "an operator has made "+p.node.cfg.NodeID+" the leader")
	return w
}

// handOver tries to transfer leadership to a voter. It makes only one attempt, because writes pause during each.
func (p *preference) handOver(l *leaderView, to member.Member) {
	n := p.node
	// Query the target again, because the last poll may predate its crash or restart.
	if _, responds := n.survey(n.members().Voters())[to.ID]; !responds || !n.changing.TryLock() {
		return
	}
	defer n.changing.Unlock()
	p.noteFitness()
	if now, due, _ := p.decide(); !due || now != to || !n.leader.current().same(l) {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, responseTimeout)
	defer cancel()
	// Record the target as the leader before the transfer. If the transfer fails, it then counts as a very brief
	// leadership of the target, which doubles the wait before the next attempt.
	p.noteLeader(to.ServerID())
	if slow := n.disk.warning(); slow != "" {
		n.logger.Warn("giving up leadership, because " + slow)
	}
	n.logger.Info("handing over to a node with a higher priority", "node", to.ID)
	if err := n.handOver(ctx, l, to, automatic); err != nil && n.leader.current().same(l) {
		n.logger.Warn("cannot hand over to a node with a higher priority", "node", to.ID, "error", err)
	}
}
