package cluster

import (
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/limit"
	"github.com/highwater/highwater/lease"
)

const (
	// maxEntry is how many bytes of commands fill a log entry. The command that crosses the limit is still included.
	maxEntry = 1 << 20
	// maxQueued limits the estimated memory of all queued calls, in bytes.
	maxQueued = 64 << 20
	// maxSmallCall is the largest size, in bytes, of a small call. Small calls may fill the queue to twice maxQueued,
	// so that large batches cannot keep them out.
	maxSmallCall = 32 << 10
	// urgentReserve is extra room in the queue for renewals and releases, in bytes. They are still accepted when other
	// calls have filled the queue to its limit of twice maxQueued.
	urgentReserve = 8 << 20
)

var errQueueFull = limit.LeaderQueue.Reached(time.Second, maxQueued>>20)

// callQueue holds the requests that wait on the leader to be put into a log entry. Only the proposer, the goroutine
// that builds the entries, may call take, hold and release.
//
// If a caller gives up while its call still waits here or at a follower, the call is dropped without being proposed.
type callQueue struct {
	admit func(*call) *lease.Error // returns the reason to refuse a call, or nil
	wake  task.Signal
	batch []*call // the last result of take

	mu        sync.Mutex
	closed    bool
	ready     []*call
	held      []*call // calls that issue tokens or sequence values, set aside while grants are suspended
	granting  bool
	weight    int                // the estimated bytes of the calls in ready and held
	withdrawn map[forwarded]bool // the calls withdrawn since the last take
}

// forwarded identifies a follower's call.
type forwarded struct {
	from *replies
	id   uint64
}

// withdraw cancels a follower's call whose caller has given up. If the call is still queued, the next take drops it
// without a response.
func (q *callQueue) withdraw(f forwarded) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.withdrawn[f] = true
}

// urgentFirst moves urgent calls, such as renewals, to the front, unless all calls fit into room bytes. The moved calls
// take at most half of room, so that other calls do not starve.
func urgentFirst(calls []*call, room int) {
	size := 0
	if !slices.ContainsFunc(calls, func(c *call) bool { size += len(c.data); return size >= room }) {
		return
	}
	var first []*call
	rest := slices.DeleteFunc(calls, func(c *call) bool {
		if !c.urgent || room <= 0 {
			return false
		}
		first, room = append(first, c), room-2*len(c.data)
		return true
	})
	copy(calls[len(first):], rest)
	copy(calls, first)
}

// add queues or refuses each call. It returns false, and touches none, if the queue is closed.
func (q *callQueue) add(calls ...*call) bool {
	var refused []*call
	q.mu.Lock()
	if q.closed {
		q.mu.Unlock()
		return false
	}
	for _, c := range calls {
		limit := maxQueued
		if c.urgent {
			limit = 2*limit + urgentReserve
		} else if len(c.data) <= maxSmallCall {
			limit *= 2
		}
		if q.weight+c.weight() > limit {
			c.refused = errQueueFull
		} else {
			c.refused = q.admit(c)
		}
		if c.refused != nil {
			refused = append(refused, c)
			continue
		}
		q.weight += c.weight()
		if c.grants && !q.granting {
			q.held = append(q.held, c)
		} else {
			q.ready = append(q.ready, c)
		}
	}
	q.mu.Unlock()
	q.wake.Notify()
	finishAll(refused, outcomeRefused)
	return true
}

// take removes and returns the calls for one log entry. The slice is valid until the next take.
func (q *callQueue) take() []*call {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.withdrawn) > 0 {
		drop := func(c *call) bool {
			gone := c.from != nil && q.withdrawn[forwarded{c.from, c.id}]
			if gone {
				q.weight -= c.weight()
			}
			return gone
		}
		q.ready, q.held = slices.DeleteFunc(q.ready, drop), slices.DeleteFunc(q.held, drop)
		clear(q.withdrawn)
	}
	urgentFirst(q.ready, maxEntry)
	n, size := 0, 0
	for n < len(q.ready) && size < maxEntry {
		if q.ready[n].kind == callWrite {
			size += len(q.ready[n].data)
		}
		q.weight -= q.ready[n].weight()
		n++
	}
	if n == len(q.ready) {
		q.ready, q.batch = q.batch[:0], q.ready
		return q.batch
	}
	q.batch = append(q.batch[:0], q.ready[:n]...)
	q.ready = append(q.ready[:0], q.ready[n:]...)
	return q.batch
}

// hold delays the calls that issue tokens or values, until release is called.
func (q *callQueue) hold() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.granting = false
	rest := q.ready[:0]
	for _, c := range q.ready {
		if c.grants {
			q.held = append(q.held, c)
		} else {
			rest = append(rest, c)
		}
	}
	q.ready = rest
}

// release puts the calls that hold has delayed at the front of the queue.
func (q *callQueue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.granting = true
	q.ready = append(q.held, q.ready...)
	q.held = nil
}

// refuse finishes all queued calls with a refusal.
func (q *callQueue) refuse(e *lease.Error) {
	q.mu.Lock()
	queued := append(q.held, q.ready...)
	q.held, q.ready, q.weight = nil, nil, 0
	q.mu.Unlock()
	for _, c := range queued {
		c.refused = e
		c.finish(outcomeRefused)
	}
}

// close finishes all queued calls as not applied. It is idempotent.
func (q *callQueue) close() {
	q.mu.Lock()
	queued := append(q.held, q.ready...)
	q.closed, q.held, q.ready = true, nil, nil
	q.mu.Unlock()
	finishAll(queued, outcomeNotApplied)
}
