package overload

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// connectionGrace is how long a connection may stall before a new connection can evict it. It lets a distant client
	// finish its handshake, and is short enough for a health check that waits to be admitted.
	connectionGrace = 250 * time.Millisecond
	// pollInterval is how often stalled connections are looked for while something waits. Stalls are not signalled,
	// which keeps locks out of reads and writes.
	pollInterval = 25 * time.Millisecond
)

// connections is the set of open connections.
type connections struct {
	limit   int
	grace   time.Duration
	crowded atomic.Bool   // a new connection is waiting, and none can be evicted
	closed  chan struct{} // signals that a connection has closed

	mu   sync.Mutex
	open map[*conn]struct{}
}

// add admits c if there is room. Otherwise it returns the connection to evict, or nil if none has stalled for long.
func (s *connections) add(c *conn) (added bool, victim *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.open) < s.limit {
		s.open[c] = struct{}{}
		return true, nil
	}
	now, longest := monotonic(), s.grace
	for other := range s.open {
		if stall := other.stall(now); stall >= longest {
			victim, longest = other, stall
		}
	}
	return false, victim
}

func (s *connections) remove(c *conn) {
	s.mu.Lock()
	delete(s.open, c)
	s.mu.Unlock()
	select {
	case s.closed <- struct{}{}:
	default:
	}
}

// limitedListener makes room for each connection that it accepts.
type limitedListener struct {
	net.Listener
	limiter   *Limiter
	done      chan struct{}
	closeOnce sync.Once
}

func (l *limitedListener) Accept() (net.Conn, error) {
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c, conns := newConn(accepted, l.limiter), &l.limiter.conns
	defer conns.crowded.Store(false)
	for first := true; ; first = false {
		added, victim := conns.add(c)
		if added {
			return c, nil
		}
		if first {
			l.limiter.Reached(Connections, fmt.Sprintf(
				"all %d connections are in use; closing idle and slow ones", conns.limit))
		}
		if victim != nil {
			victim.abort()
			continue
		}
		conns.crowded.Store(true)
		select {
		case <-conns.closed:
		case <-time.After(pollInterval):
		case <-l.done:
			c.abort()
			return nil, net.ErrClosed
		}
	}
}

func (l *limitedListener) Close() error {
	l.closeOnce.Do(func() { close(l.done) })
	return l.Listener.Close()
}
