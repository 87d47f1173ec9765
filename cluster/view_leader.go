package cluster

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/task"
)

// observeInterval is how often Raft is polled, in case a notification was dropped.
const observeInterval = 100 * time.Millisecond

// leaderView is an immutable record of who leads, as far as this node knows.
type leaderView struct {
	id      raft.ServerID // empty if no leader is known
	node    string        // the leader's node ID
	addr    string        // the leader's cluster address
	term    uint64
	self    bool
	changed chan struct{} // closed when the view is replaced
}

func (l *leaderView) known() bool { return l.id != "" }

func (l *leaderView) same(o *leaderView) bool { return l.id == o.id && l.term == o.term }

// viewLayer extends baseLayer with what this node knows about the leader, and about how current its own state is.
type viewLayer struct {
	baseLayer
	leader    leaderWatch
	freshness freshness
}

// leaderWatch tracks the leader.
type leaderWatch struct {
	node *baseLayer
	wake task.Signal

	mu   sync.Mutex                 // serializes observe
	view atomic.Pointer[leaderView] // never nil
}

func (w *leaderWatch) current() *leaderView { return w.view.Load() }

// run calls observe until the node stops. Raft's notifications are only a cue to read its state.
func (w *leaderWatch) run() {
	r := w.node.raft.Load()
	hints := make(chan raft.Observation, 1)
	observer := raft.NewObserver(hints, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	r.RegisterObserver(observer)
	defer r.DeregisterObserver(observer)
	ticker := time.NewTicker(observeInterval)
	defer ticker.Stop()
	for {
		w.observe()
		select {
		case <-hints:
		case <-r.LeaderCh():
		case <-w.wake:
		case <-ticker.C:
		case <-w.node.ctx.Done():
			return
		}
	}
}

// observe reads from Raft who leads, and stores the result in w.view.
func (w *leaderWatch) observe() {
	n := w.node
	w.mu.Lock()
	defer w.mu.Unlock()
	r := n.raft.Load()
	if r == nil || n.ctx.Err() != nil {
		return
	}
	// Raft's state, term and leader are read separately, so they may not belong together. That is harmless, because
	// nothing relies on the result: a leader checks the term of each forwarded request, and learns its own term from
	// its first entry. The next call corrects a wrong result.
	state, term := r.State(), r.CurrentTerm()
	addr, id := n.transport.Leader()
	self := n.serverID
	now := &leaderView{id: id, addr: string(addr), term: term}
	switch {
	case state == raft.Leader:
		now.id, now.self = self, true
	case id == self, state == raft.Shutdown:
		now.id = ""
	}
	before := w.current()
	if !before.same(now) {
		now.node = member.NodeID(now.id)
		now.changed = make(chan struct{})
		// Prefer the leader's address in the configuration to the one that Raft reports.
		now.addr = cmp.Or(n.members().Get(now.id).ClusterAddr, now.addr)
		w.view.Store(now)
		close(before.changed)
		if now.known() && !now.self {
			n.logger.Info("following a new leader", "leader", now.node, "term", term)
		}
	}
	w.node.up.observed(w.current())
}

// forget sets w.view to say that no leader is known. Call it only after the node's context is done, because observe
// could otherwise overwrite w.view again.
func (w *leaderWatch) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.view.Swap(&leaderView{changed: make(chan struct{})}).changed)
	w.node.up.observed(w.current())
}
