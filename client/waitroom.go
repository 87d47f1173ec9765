package client

import (
	"container/list"
	"strings"
	"sync"
	"time"

	"github.com/highwater/highwater/lease"
)

// maxWaitsPerName is how many of a client's waits for one name or pool are at the cluster at once. Each costs a
// connection and a write per second.
const maxWaitsPerName = 32

// waitRoom limits how many of the client's waiting acquires ("waits") are sent to the cluster at once. The others wait
// here, in order of arrival for each resource name.
type waitRoom struct {
	mu       sync.Mutex
	capacity int // how many waits may be at the cluster, for all names together
	admitted int
	lines    map[lineKey]*line
	eligible list.List // of *line: the lines whose first wait can be sent once a place is free, in that order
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
	eligible *list.Element // in waitRoom.eligible, or nil
}

// ticket represents one waiting acquire in the waitRoom.
type ticket struct {
	line    *line
	waiting *list.Element // in line.waiting, or nil once the wait is admitted
	changed chan struct{} // signals a new status
}

// resize sets the number of places. Additional places are given out when a wait next enters or leaves.
func (w *waitRoom) resize(capacity int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.capacity = capacity
}

// enter adds a wait to the end of its line. The caller must call leave.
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

// status reports whether t's acquire may be sent to wait in the cluster's queue. If waits for other resources have
// taken all places, the first wait of a line instead tries an acquire without a wait every pollAfter, because its
// resource may be free.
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
		first.Value.(*ticket).notify() // the first wait of the line must now poll
	}
}

// update admits waits, from each line in turn, for as long as places are free. Call it after each change to l.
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
	// A quarter of the places is reserved for lines that have no wait at the cluster yet. Otherwise a few long lines
	// would leave all others to poll.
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
