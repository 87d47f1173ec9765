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

// age returns an upper bound on how outdated this node's state is. With an age of 2 s, for example, the state has every
// change that the cluster had acknowledged 2 s ago.
func (n *viewLayer) age() time.Duration {
	if n.up.established() && n.raft.Load().State() == raft.Leader && len(n.members()) == 1 {
		return 0 // this node leads and is the only member, so its state is always current
	}
	return n.freshness.age()
}

// freshness tracks the last time at which this node's state was known to be current. A leader learns that from its
// commits. A follower asks the leader regularly, and counts from when it asked, so the nodes' clocks are never
// compared.
type freshness struct {
	applied, term func() uint64 // return the node's current applied index and term

	mu      sync.Mutex
	reached leaderMark
	// pending is a leader's report whose index this node has not applied yet, or zero. It lowers the state's age once
	// that index is applied.
	pending leaderMark
}

// leaderMark says that the state at index has everything that was acknowledged before the time at, according to the
// serving leader of term. A node that has applied index is therefore current as of that time.
type leaderMark struct {
	at          time.Time
	term, index uint64
}

// mark records a leader's report that the state at m.index was current at m.at. The report takes effect once this node
// has applied that index. If an earlier report of the same term still waits for its index, m is dropped, because the
// earlier one takes effect sooner.
func (f *freshness) mark(m leaderMark) {
	f.mu.Lock()
	if m.term > f.pending.term {
		f.pending = m
	}
	f.mu.Unlock()
	f.settle()
}

// settle updates the state's age from the pending leaderMark, if its index has been applied. It must be called whenever
// the state has changed.
func (f *freshness) settle() {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.pending
	if m.term == 0 || m.index > 0 && f.applied() < m.index {
		return
	}
	if m.at.After(f.reached.at) {
		f.reached.at = m.at
	}
	// Record that this node has caught up with the leader of m.term, but only if that is still the node's term.
	// Otherwise, the entries that it applied up to m.index may be a later leader's.
	if f.term() == m.term {
		f.reached.term = m.term
	}
	f.pending = leaderMark{}
}

// confirmed reports whether a leader has confirmed this node's state as current since the node started, which proves
// that the node has been a member.
func (f *freshness) confirmed() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.reached.at.IsZero() || f.pending.term != 0
}

func (f *freshness) age() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reached.at.IsZero() {
		return unknownAge
	}
	return time.Since(f.reached.at)
}
