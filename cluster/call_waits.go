package cluster

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// waits tracks the queued acquires whose clients are connected to this node. Every node applies every entry, so this
// node finds their results even if the leader's message about them is lost.
type waits struct {
	// unready tells the queued acquires that this node cannot serve, so that their clients can retry on another node.
	// It is notified every keepaliveInterval, once the node has been unready for unreadyRounds intervals.
	unready   task.Broadcast
	draining  chan struct{} // closed by drain, to end all waits before the node stops
	drainOnce sync.Once

	mu   sync.Mutex
	held map[lease.RequestID]*wait
}

type wait struct {
	id     lease.RequestID
	ended  chan fsm.Result // receives the result of the wait; buffered
	queued atomic.Bool     // the state machine has queued the request
	// confirmed is the token of the request's grant, if this node has it from a leader whose state a quorum has
	// checked. A grant that only a follower's own state shows must be verified first, because that state may have
	// diverged.
	confirmed task.Value[lease.Token]
}

func (w *wait) end(r fsm.Result) {
	select {
	case w.ended <- r:
	default: // the wait already has a result
	}
}

func (w *waits) add(id lease.RequestID) *wait {
	w.mu.Lock()
	defer w.mu.Unlock()
	one := &wait{id: id, ended: make(chan fsm.Result, 1)}
	w.held[id] = one
	return one
}

func (w *waits) remove(id lease.RequestID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.held, id)
}

func (w *waits) drain() { w.drainOnce.Do(func() { close(w.draining) }) }

func (w *waits) ids() []lease.RequestID {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.held))
}

// settle delivers to the queued acquires the results that a log entry has produced. confirmed means that the results
// come from a leader whose state a quorum has checked, so a grant among them needs no further verification.
func (w *waits) settle(settled []fsm.Settled, confirmed bool) {
	if len(settled) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range settled {
		if one, ok := w.held[s.Request]; ok {
			if confirmed {
				one.confirmed.Store(s.Result.Lease.Token)
			}
			one.end(s.Result)
		}
	}
}

// resync delivers the results of the waits that ended in entries which an installed snapshot has skipped.
func (w *waits) resync(machine *fsm.Machine) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var ids []lease.RequestID
	for id, one := range w.held {
		if one.queued.Load() {
			ids = append(ids, id)
		}
	}
	for i, p := range machine.Query(fsm.Places{Requests: ids}).Places {
		one := w.held[ids[i]]
		switch {
		case p.Waits != nil:
		case p.Granted.Token != 0:
			one.end(fsm.Result{Lease: p.Granted})
		case p.Lost != nil:
			one.end(fsm.Result{Err: p.Lost})
		default:
			one.end(fsm.Result{Err: &lease.Error{
				Code: lease.CodeOutcomeUnknown, Detail: "the wait ended while this node was lagging",
				Applied: lease.AppliedUnknown, RetryAfter: time.Second,
			}})
		}
	}
}
