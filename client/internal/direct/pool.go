package direct

import (
	"slices"
	"sync"
	"time"
)

const (
	// recentUse is how long a connection is assumed to be open after a response. It is less than a round trip, for
	// which no check can see a close either.
	recentUse = 100 * time.Microsecond
	// sweeps is how often the pool is swept within its timeout.
	sweeps = 60
)

// pool holds idle connections.
type pool struct {
	limit   int
	timeout time.Duration

	mu       sync.Mutex
	conns    []*conn // oldest first
	draining bool
	sweeping bool // a sweep is scheduled
}

// take returns the most recently used connection that is still open, or nil. Nothing reads an idle connection, so it
// is checked here: a request that is written to a closed one has an unknown outcome.
func (p *pool) take() *conn {
	for {
		c := p.pop()
		if c == nil || time.Since(c.idleSince) < recentUse || isQuiet(c.socket) {
			return c
		}
		c.close()
	}
}

func (p *pool) pop() *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.draining = false
	last := len(p.conns) - 1
	if last < 0 {
		return nil
	}
	c := p.conns[last]
	p.conns = slices.Delete(p.conns, last, last+1)
	return c
}

func (p *pool) put(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.draining || len(p.conns) >= p.limit {
		c.close()
		return
	}
	c.idleSince = time.Now()
	p.conns = append(p.conns, c)
	if !p.sweeping {
		p.sweeping = true
		time.AfterFunc(p.timeout/sweeps, p.sweep)
	}
}

// sweep closes the connections that have timed out, or that the server has closed. A proxy that is shutting down may
// wait for that.
func (p *pool) sweep() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = slices.DeleteFunc(p.conns, func(c *conn) bool {
		stale := time.Since(c.idleSince) >= p.timeout || !isQuiet(c.socket)
		if stale {
			c.close()
		}
		return stale
	})
	if p.sweeping = len(p.conns) > 0; p.sweeping {
		time.AfterFunc(p.timeout/sweeps, p.sweep)
	}
}

func (p *pool) drain() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.close()
	}
	p.conns, p.draining = nil, true
}
