package overload

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// maxBufferWait is how long a request waits for memory before it is refused.
	maxBufferWait = 2 * time.Second
	// bufferGrace is how long a client may stall while others need the memory that it holds.
	bufferGrace = 500 * time.Millisecond
)

// buffers is the budget for memory whose release depends on a client: large headers, bodies and responses.
type buffers struct {
	size           int64
	maxWaiters     int
	maxWait, grace time.Duration
	reporter       *reporter

	mu       sync.Mutex
	used     int64
	held     map[*Reservation]struct{}
	waiters  []*Reservation // smallest first, and among equals newest first
	sweeping bool
}

// Reservation is memory that a request holds, or waits for.
type Reservation struct {
	buffers *buffers
	conn    *conn // nil for a request that did not come through Limiter.Serve
	size    int64
	decided chan struct{} // closed when the wait for the memory ends
}

// Reserve reserves n bytes for the request that ctx belongs to, before it buffers a body or builds a response of more
// than [FreeBytes]. If memory is short, it waits up to two seconds, and then returns a too-busy *lease.Error.
//
// A request may take half of what is free, so large requests always leave room for smaller requests. While any request
// waits, stalled clients lose their reservations: reading their bodies fails with a too-busy *lease.Error.
func (l *Limiter) Reserve(ctx context.Context, n int64) (*Reservation, error) {
	c, _ := ctx.Value(connKey{}).(*conn)
	return l.buffers.reserve(ctx.Done(), c, n)
}

func (b *buffers) reserve(cancelled <-chan struct{}, c *conn, n int64) (*Reservation, error) {
	r := &Reservation{buffers: b, conn: c, size: min(n, b.size/4)}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tryGrant(r) {
		return r, nil
	}
	// Among waiters of equal size, the newest goes first, because the oldest are the likeliest to have stalled or given
	// up.
	r.decided = make(chan struct{})
	at, _ := slices.BinarySearchFunc(b.waiters, r.size, func(w *Reservation, size int64) int {
		return cmp.Compare(w.size, size)
	})
	b.waiters = slices.Insert(b.waiters, at, r)
	if len(b.waiters) > b.maxWaiters {
		close(b.waiters[b.maxWaiters].decided)
		b.waiters = slices.Delete(b.waiters, b.maxWaiters, len(b.waiters))
	}
	b.startSweeping()

	b.mu.Unlock()
	select {
	case <-r.decided:
	case <-cancelled:
	case <-time.After(b.maxWait):
	}
	b.mu.Lock()

	if _, granted := b.held[r]; granted {
		return r, nil
	}
	b.waiters = slices.DeleteFunc(b.waiters, func(w *Reservation) bool { return w == r })
	return nil, b.reporter.Refuse(RequestMemory,
		fmt.Sprintf("the server's memory for large requests and responses (%d MiB) is in use", b.size>>20))
}

// charge counts n bytes that are already allocated, even if they exceed the budget.
func (b *buffers) charge(c *conn, n int64) *Reservation {
	r := &Reservation{buffers: b, conn: c, size: n}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.held[r] = struct{}{}
	if b.used += n; b.used > b.size {
		b.startSweeping()
	}
	return r
}

// tryGrant grants r if it fits. The caller holds b.mu.
func (b *buffers) tryGrant(r *Reservation) bool {
	if r.size > (b.size-b.used)/2 {
		return false
	}
	b.used += r.size
	b.held[r] = struct{}{}
	return true
}

// Release gives the reserved memory back to the budget. It does nothing if r is nil or already released.
func (r *Reservation) Release() {
	if r == nil {
		return
	}
	b := r.buffers
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, held := b.held[r]; !held {
		return
	}
	delete(b.held, r)
	b.used -= r.size
	for len(b.waiters) > 0 && b.tryGrant(b.waiters[0]) {
		close(b.waiters[0].decided)
		b.waiters = slices.Delete(b.waiters, 0, 1)
	}
}

// startSweeping evicts stalled clients for as long as memory is short. The caller holds b.mu.
func (b *buffers) startSweeping() {
	if b.sweeping {
		return
	}
	b.sweeping = true
	go func() {
		for {
			victims, short := b.findStalled()
			if !short {
				return
			}
			for _, c := range victims {
				if c.evict() {
					b.reporter.Reached(SlowClient, "evicted a slow client whose memory other requests need",
						"client", c.RemoteAddr().String())
				}
			}
			time.Sleep(pollInterval)
		}
	}()
}

// findStalled returns the connections that hold reserved memory while their client is stalled, and whether memory is
// still short. If it is not, findStalled also clears b.sweeping, and the caller must stop evicting.
func (b *buffers) findStalled() (stalled []*conn, short bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.sweeping = len(b.waiters) > 0 || b.used > b.size; !b.sweeping {
		return nil, false
	}
	now := monotonic()
	for r := range b.held {
		if r.conn != nil && r.conn.stall(now) >= b.grace {
			stalled = append(stalled, r.conn)
		}
	}
	return stalled, true
}
