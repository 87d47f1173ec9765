package cluster

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/fsm"
)

// invariants checks Raft's safety while a run is in progress. Raft promises nothing once a volume has gone back.
type invariants struct {
	search *search

	mu      sync.Mutex
	terms   map[raft.ServerID]uint64 // the latest of each node, across restarts
	leaders map[uint64]raft.ServerID // by term
	states  map[uint64]seenState     // by index
	config  member.Configuration     // the latest that any node has seen committed
}

type seenState struct {
	node string
	info fsm.Info
}

// checkRaft checks that a node's term has not fallen, that no other node has led in a term in which it leads, and
// that it has found no divergence but the injected one. Calling it before every write is enough: a new term and a
// quarantine are written, and a new leader writes at once.
func (v *invariants) checkRaft(p *process) {
	s, n := v.search, p.node.Load()
	if n == nil || n.raft.Load() == nil || s.rolledBack.Load() != 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	r := n.raft.Load()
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
	err, others := n.divergence.err(), slices.DeleteFunc(slices.Clone(n.divergence.differing()), s.corrupted)
	if (err != nil || len(others) > 0) && !s.corrupted(p.name) {
		s.violate("diverged", "%s found that it differs from %v; quarantined: %v", p.name, others, err)
	}
	if c := n.membership.committed(); c.Index > v.config.Index {
		v.config = c
	}
}

// checkState checks that all nodes have the same digest, and the same figures, at each index. A state that was made
// wrong is exempt, but must not spread.
func (v *invariants) checkState(p *process, info fsm.Info) {
	s := v.search
	if s.corrupted(p.name) || s.rolledBack.Load() != 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if first, ok := v.states[info.Index]; !ok {
		v.states[info.Index] = seenState{p.name, info}
	} else if first.info != info {
		s.violate("digest", "%s and %s differ at index %d\n\t%+v\n\t%+v",
			first.node, p.name, info.Index, first.info, info)
	}
}

// isRight reports whether a node without a wrong state has had this one.
func (v *invariants) isRight(info fsm.Info) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.states[info.Index].info == info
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
