package cluster

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
)

// Priorities play no part in elections. A leader hands over afterwards, as for an operator's transfer.
//
// Every node keeps its own record of the others, because any of them may lead next, and a node that crashes again and
// again would forget a record of itself.

const (
	// probation is how long a voter must be fit to lead before it gets a handover. Each setback doubles it.
	probation = 10 * time.Second
	// The other times are multiples of it, so that tests can shorten them together.
	longestProbation = 360 // an hour
	provenTenure     = 60  // a node that has led for ten minutes has no setbacks
	operatorsChoice  = 60  // a leader that an operator chose stays for ten minutes
)

// preference moves leadership to the voter with the highest Config.LeaderPriority.
type preference struct {
	node     *memberLayer
	chosenAt task.Value[time.Time] // when an operator last made this node the leader

	mu       sync.Mutex
	records  map[raft.ServerID]voterRecord
	leader   raft.ServerID // the last known one, or the target of this node's handover
	ledSince time.Time
}

// voterRecord is what a node has seen of another voter.
type voterRecord struct {
	priority int
	run      string    // of its process
	fitSince time.Time // zero while it is not fit to lead
	setbacks int       // consecutive short tenures and failed handovers
}

func (p *preference) unit() time.Duration { return cmp.Or(p.node.cfg.hooks.probation, probation) }

func (p *preference) noteChosen() { p.chosenAt.Store(time.Now()) }

// run keeps the records, and hands over while this node leads.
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
		if to, ok := p.due(); ok && l.self && n.leader.established() {
			p.handOver(l, to)
		}
		select {
		case <-l.changed:
		case <-ticker.C:
		case <-n.ctx.Done():
			return
		}
	}
}

// noteLeader ends the previous leader's tenure, if that is another node.
func (p *preference) noteLeader(id raft.ServerID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if id == p.leader {
		return
	}
	if r, ok := p.records[p.leader]; ok {
		if r.setbacks++; time.Since(p.ledSince) >= provenTenure*p.unit() {
			r.setbacks = 0
		}
		r.fitSince = time.Time{}
		p.records[p.leader] = r
	}
	p.leader, p.ledSince = id, time.Now()
}

// noteFitness updates the records from the latest polls.
func (p *preference) noteFitness() {
	n := p.node
	voters := n.members().Voters().Without(n.cfg.NodeID)
	responding := n.peers.AllSince(voters, time.Now().Add(-peer.RecentContact))
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.records, func(id raft.ServerID, _ voterRecord) bool { return !voters.Has(id) })
	for _, m := range voters {
		r, s := p.records[m.ServerID()], responding[m.ID]
		if !p.isFit(m.ID, responding) {
			r.fitSince = time.Time{}
		} else if r.fitSince.IsZero() || r.run != s.Run {
			r.priority, r.run, r.fitSince = s.LeaderPriority, s.Run, time.Now()
		}
		p.records[m.ServerID()] = r
	}
}

// isFit reports whether a voter could win an election quickly, and then serve all voters that are healthy now. An
// unhealthy one has no say: if it is quarantined, it polls nobody and reports all others as unreachable.
func (p *preference) isFit(id string, responding map[string]peer.Status) bool {
	s := responding[id]
	for other, theirs := range responding {
		if theirs.Healthy && (slices.Contains(s.Unreachable, other) || slices.Contains(theirs.Unreachable, id)) {
			return false
		}
	}
	return s.Healthy && !s.Paused && !s.SlowDisk && !slices.Contains(s.Unreachable, p.node.cfg.NodeID)
}

// earnedPriority returns a voter's priority if it has passed its probation, and otherwise 0.
func (p *preference) earnedPriority(m member.Member) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.records[m.ServerID()]
	wait := min(p.unit()<<min(r.setbacks, 16), longestProbation*p.unit())
	if r.fitSince.IsZero() || time.Since(r.fitSince) < wait {
		return 0
	}
	return r.priority
}

// due returns the voter to which this node should hand over if it leads.
func (p *preference) due() (member.Member, bool) {
	p.mu.Lock()
	led := time.Since(p.ledSince)
	p.mu.Unlock()
	if led < p.unit() || time.Since(p.chosenAt.Load()) < operatorsChoice*p.unit() {
		return member.Member{}, false
	}
	to, healthy := p.node.successor()
	return to, healthy && p.earnedPriority(to) > p.node.cfg.LeaderPriority
}

// handOver makes one attempt, because writes pause during each.
func (p *preference) handOver(l *leaderView, to member.Member) {
	n := p.node
	// The last poll may predate a crash or a restart.
	if _, responds := n.survey(n.members().Voters())[to.ID]; !responds || !n.changing.TryLock() {
		return
	}
	defer n.changing.Unlock()
	p.noteFitness()
	if now, ok := p.due(); !ok || now != to || !n.leader.current().same(l) {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, responseTimeout)
	defer cancel()
	p.noteLeader(to.ServerID()) // so that any other leader, including this node, is a setback
	n.logger.Info("handing over to a node with a higher priority", "node", to.ID)
	if err := n.handOver(ctx, l, to, automatic); err != nil && n.leader.current().same(l) {
		n.logger.Warn("cannot hand over to a node with a higher priority", "node", to.ID, "error", err)
	}
}
