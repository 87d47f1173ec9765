package client

import (
	"container/list"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/lease"
)

// maxWaitsPerName limits how many of a client's acquires wait in the cluster's queue of one resource or pool. Each
// costs a connection, and a write per second to keep it queued.
const maxWaitsPerName = 32

// waitRoom limits how many of the client's waiting acquires ("waits") are sent to the cluster at once. The others wait
// here, in order of arrival for each resource name.
type waitRoom struct {
	mu       sync.Mutex
	capacity int // how many waits may be at the cluster, for all names together
	admitted int
	lines    map[lineKey]*line
	eligible list.List // of *line: the per-resource queues that may send another acquire, in round-robin order
}

// lineKey identifies the waits that compete for the same resources.
type lineKey struct {
	resources string
	limit     int
}

// line is the client's local queue of the waits that have the same lineKey.
type line struct {
	key      lineKey
	admitted int
	waiting  list.List     // of *ticket
	eligible *list.Element // this line's element in waitRoom.eligible, or nil if it may not send another acquire
}

// ticket represents one waiting acquire in the waitRoom.
type ticket struct {
	line    *line
	waiting *list.Element // in line.waiting, or nil once the wait is admitted
	changed chan struct{} // signals a new status
}

// resize sets how many acquires may wait at the cluster. A larger capacity takes effect at the next enter or leave.
func (w *waitRoom) resize(capacity int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.capacity = capacity
}

// enter adds a waiting acquire to the client's local queue for its resources. The caller must pass the ticket to leave.
func (w *waitRoom) enter(r lease.AcquireRequest) *ticket {
	key := lineKey{strings.Join(r.Resources(), "\n"), r.Limit}
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.lines[key]
	if l == nil {
		l = &line{key: key}
		w.lines[key] = l
	}
	t := &ticket{line: l, changed: make(chan struct{}, 1)}
	t.waiting = l.waiting.PushBack(t)
	w.update(l)
	return t
}

// status reports whether t's acquire may join the cluster's queue. pollAfter is not zero if t is the oldest acquire for
// its resource, but acquires for other resources have used up the capacity. Its resource may be free, so the caller
// should then try to acquire it without a wait, once every pollAfter.
func (w *waitRoom) status(t *ticket) (admitted bool, pollAfter time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-t.changed:
	default:
	}
	if t.waiting != nil && t.line.admitted == 0 && t.line.waiting.Front() == t.waiting {
		return false, refreshInterval(w.eligible.Len())
	}
	return t.waiting == nil, 0
}

func (w *waitRoom) leave(t *ticket) {
	w.mu.Lock()
	defer w.mu.Unlock()
	l := t.line
	wasFirst := t.waiting == nil || t.waiting == l.waiting.Front()
	if t.waiting != nil {
		l.waiting.Remove(t.waiting)
	} else {
		l.admitted--
		w.admitted--
	}
	w.update(l)
	switch first := l.waiting.Front(); {
	case l.admitted == 0 && first == nil:
		delete(w.lines, l.key)
	case l.admitted == 0 && wasFirst:
		// No acquire for this resource is at the cluster now, so wake the oldest one to start polling.
		first.Value.(*ticket).notify()
	}
}

// update lets locally queued acquires go to the cluster until the capacity is used up, taking one from each resource in
// rotation. Call it after each change to l.
func (w *waitRoom) update(l *line) {
	w.updateEligible(l)
	for w.admitted < w.capacity && w.eligible.Len() > 0 {
		next := w.eligible.Front().Value.(*line)
		t := next.waiting.Remove(next.waiting.Front()).(*ticket)
		t.waiting = nil
		t.notify()
		next.admitted++
		w.admitted++
		w.eligible.MoveToBack(next.eligible)
		w.updateEligible(next)
	}
}

func (w *waitRoom) updateEligible(l *line) {
	// A quarter of the capacity is reserved for resources that have no acquire waiting at the cluster yet. Otherwise a
	// few contended resources would use it all, and the acquires for all others would have to poll.
	mayGrow := l.admitted < maxWaitsPerName && 4*w.admitted < 3*w.capacity
	switch wanted := l.waiting.Len() > 0 && (mayGrow || l.admitted == 0); {
	case wanted && l.eligible == nil:
		l.eligible = w.eligible.PushBack(l)
	case !wanted && l.eligible != nil:
		w.eligible.Remove(l.eligible)
		l.eligible = nil
	}
}

func (t *ticket) notify() {
	select {
	case t.changed <- struct{}{}:
	default:
	}
}
