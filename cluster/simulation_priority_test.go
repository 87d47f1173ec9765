package cluster

import (
	"slices"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
)

// interruptHandover injects a fault into the leader or its target, at some point of a handover by priority.
func (s *search) interruptHandover() {
	r, preferred := s.dice, s.names[slices.Index(s.Priorities, slices.Max(s.Priorities))]
	if s.leaderName() == preferred {
		s.stopInTurn([]string{preferred})
		s.slot(preferred).release()
	}
	var leader string
	for range 3 {
		if s.atEvent(eventHandover, func(node string) { leader = node }) {
			time.Sleep(r.between(100*time.Microsecond, 30*time.Millisecond))
			s.strikeDown(pick(r, preferred, preferred, leader))
			return
		}
	}
}

// checkPriorities checks that, without faults, leadership reaches a voter with the highest priority. It gives that
// voter the time that the nodes' records demand, and checks nothing if that is too long to simulate.
func (s *search) checkPriorities() {
	if s.Priorities == nil || s.has("membership") { // a removal may still be in progress
		return
	}
	priority := func(name string) int { return s.config(name).LeaderPriority }
	voters := slices.DeleteFunc(s.members().Voters(), func(m member.Member) bool { return !s.sound(m.ID) })
	arrived := func() bool {
		return slices.ContainsFunc(s.running(), func(n *Node) bool {
			outranks := func(m member.Member) bool { return priority(m.ID) > n.cfg.LeaderPriority }
			return n.established() && !slices.ContainsFunc(voters, outranks)
		})
	}
	var wait time.Duration
	for _, n := range s.running() {
		p := &n.preference
		wait = max(wait, time.Until(p.chosenAt.Load().Add(chosenLeaderFactor*s.Probation)))
		p.mu.Lock()
		for _, r := range p.records {
			wait = max(wait, s.Probation<<min(r.failures+1, 16))
		}
		p.mu.Unlock()
	}
	if wait > convergeWithin && !arrived() {
		s.excuse(excusePriorityWait)
		return
	}
	// Leadership may pass through each lower priority, and the polls from before each step must age.
	limit := 3 * (wait + peer.RecentContact)
	for began := time.Now(); !arrived(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) <= limit {
			continue
		}
		if slices.ContainsFunc(s.running(), func(n *Node) bool { return n.preference.chosenAt.Load().After(began) }) {
			s.checkPriorities() // an operator's transfer was still in progress, and its leader may stay
		} else {
			s.violate("priority", "no voter with the highest of %v leads after %v%s", s.Priorities, limit, s.describe())
		}
		return
	}
}
