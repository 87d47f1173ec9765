package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/cluster/internal/raftnet"
	"github.com/highwater/highwater/fsm"
)

// never is a timeout so long that the wait is expected to end by an event instead.
const never = time.Hour

// window holds the entries that a leader has handed to Raft, and whose results are outstanding, oldest first. Raft
// stores them in that order, so their authority times are ordered too. While it has entries, the window holds the lock
// Node.appending, and makes the leader step down if the oldest takes too long.
//
// The leader waits until the window is empty:
//
//   - before a leadership transfer, so that no request's outcome becomes unknown;
//   - before an entry that depends on the result of the previous one: a term's first entry, a confirmation of the
//     leader's digest, the removal of dead waiters, and an entry that only advances authority time;
//   - after a new token floor or a restore. Both suspend grants briefly, and once the leader has applied them, it knows
//     to hold later grants back instead of having them refused.
type window struct {
	proposer *proposer
	flights  []*flight
	bytes    int
	endStall func()
}

func (w *window) empty() bool { return len(w.flights) == 0 }

// capacity returns how many entries may be in flight now.
func (w *window) capacity() int {
	n := w.proposer.node
	return min(n.transport.Window().Entries, cmp.Or(n.cfg.hooks.window, raftnet.MaxWindow))
}

// opensIn returns how long the next entry must wait. It returns the constant never if an entry has to complete first.
func (w *window) opensIn(now time.Time) time.Duration {
	if w.empty() {
		return 0
	}
	n, last := w.proposer.node, w.flights[len(w.flights)-1]
	if len(w.flights) >= w.capacity() || w.bytes >= maxEntry || last.barrier || n.transfers.Load() > 0 {
		return never
	}
	return max(0, n.transport.Window().Gap-now.Sub(last.stamped))
}

// add builds an entry and hands it to Raft. It first waits for any leadership transfer in progress, because the
// transfer may fail and leave this node the leader. It returns false if the proposer stops first.
func (w *window) add(f *flight, build func() []byte) bool {
	p, n := w.proposer, w.proposer.node
	if w.empty() {
		if !n.appending.Acquire(p.ctx) {
			return false
		}
		w.endStall = p.watchStall()
	}
	entry := build()
	f.size, f.future = len(entry), n.raft.Load().Apply(entry, enqueueTimeout)
	f.resolved = n.resolve(f.future)
	w.flights, w.bytes = append(w.flights, f), w.bytes+f.size
	return true
}

// oldest returns the channel that gets Raft's result for the oldest entry, or nil. Pass that result to remove.
func (w *window) oldest() <-chan error {
	if w.empty() {
		return nil
	}
	return w.flights[0].resolved
}

// await waits for the oldest entry's result, even if the proposer has stopped: the entry may still commit.
func (w *window) await() error {
	select {
	case err := <-w.oldest():
		return err
	case <-w.proposer.node.ctx.Done():
		return errStopping
	}
}

// remove takes out the oldest entry, given Raft's result for it. Unless it returns an error, the entry was applied.
func (w *window) remove(err error) (*flight, error) {
	n, f := w.proposer.node, w.flights[0]
	if err == nil {
		switch response := f.future.Response().(type) {
		case fsm.Outcome:
			f.applied = response
		case error: // the state machine has failed, and the node with it
			err = response
		default:
			err = fmt.Errorf("the state machine returned a %T", response)
		}
		if hook := n.cfg.hooks.committed; hook != nil {
			hook(f)
		}
	}
	w.flights, w.bytes = slices.Delete(w.flights, 0, 1), w.bytes-f.size
	w.endStall()
	if w.empty() {
		n.appending.Unlock()
	} else {
		w.endStall = w.proposer.watchStall()
	}
	return f, err
}

// enqueueTimeout bounds handing an entry to Raft, which blocks while a log write does.
const enqueueTimeout = 5 * time.Second
