package cluster

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
)

// invariants checks Raft's safety while a run is in progress. See also ledger.
type invariants struct {
	search *search

	mu          sync.Mutex
	terms       map[raft.ServerID]uint64 // the latest of each node, across restarts
	leaders     map[uint64]raft.ServerID // by term
	quarantined map[*process]bool
	config      member.Configuration // the latest that any node has seen committed
}

// checkRaft checks that a node's term has not fallen, that no other node has led in a term in which it leads, and
// that it has found no divergence but the injected one. Calling it around every write is enough: a new term and a
// quarantine are written, and a new leader writes at once.
func (v *invariants) checkRaft(p *process) {
	s, n := v.search, p.node.Load()
	if n == nil || n.raft.Load() == nil {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	r := n.raft.Load()
	s.ledger.noteCommit(p.name, r.CommitIndex())
	term := r.CurrentTerm()
	if before := v.terms[n.serverID]; term < before {
		s.violate("term", "the term of %s fell from %d to %d", p.name, before, term)
	}
	v.terms[n.serverID] = term
	if r.State() == raft.Leader && r.CurrentTerm() == term {
		if other := v.leaders[term]; other != "" && other != n.serverID {
			s.violate("leader", "%s and %s both led term %d", member.NodeID(other), p.name, term)
		}
		v.leaders[term] = n.serverID
	}
	err, others := n.divergence.err(), slices.DeleteFunc(slices.Clone(n.divergence.dissenters.Load()), s.corrupted)
	if rolledBack := s.rolledBack.Load() != 0; rolledBack && err != nil && !v.quarantined[p] {
		v.quarantined[p] = true
		if !s.ledger.outnumbered(p.name) {
			s.violate("diverged", "no majority is on another branch than %s, but: %v", p.name, err)
		}
	} else if !rolledBack && (err != nil || len(others) > 0) && !s.corrupted(p.name) {
		s.violate("diverged", "%s found that it differs from %v; quarantined: %v", p.name, others, err)
	}
	if c := n.membership.committed(); c.Index > v.config.Index {
		v.config = c
	}
}

// forgetTerm allows the term of a node to fall, because its volume has gone back.
func (v *invariants) forgetTerm(slot *slot) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.terms, *slot.id.Load())
}

// members checks every running node, and returns the latest committed configuration.
func (s *search) members() member.List {
	for _, slot := range s.slots {
		if p := s.process(slot.name); p != nil && p.alive() {
			s.invariants.checkRaft(p)
		}
	}
	s.invariants.mu.Lock()
	defer s.invariants.mu.Unlock()
	return s.invariants.config.Members
}
