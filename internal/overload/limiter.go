// Package overload bounds the connections and the request memory of an HTTP/1.1 server, and reports every limit
// that is reached.
//
// One rule decides who loses when something runs out: the client that keeps the server waiting. A connection is
// stalled for as long as the server is blocked reading from it or writing to it. That covers idle connections,
// unfinished TLS handshakes, headers and bodies, and unread responses. It does not cover the time that a handler
// takes, so a request that waits for the cluster is never evicted.
package overload

import (
	"context"
	"fmt"
	"math"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/internal/platform"
	"github.com/highwater/highwater/lease"
)

const (
	// MaxConnections is the connection limit where descriptors and memory allow it.
	MaxConnections = 20_000
	// memoryPerConnection is how much of the memory limit pays for one connection. A connection uses a fraction of
	// that, so most of the memory remains for other uses.
	memoryPerConnection = 128 << 10
)

// Config describes the resources of one server.
type Config struct {
	// Connections is the connection limit; see [ConnectionLimit]. It must be positive.
	Connections int
	// Memory is the memory limit in bytes, or zero if there is none.
	Memory int64
	// Logger receives a warning for each limit that is reached, at most once a minute. It must not be nil.
	Logger hclog.Logger
}

// ConnectionLimit returns how many connections fit in memory bytes (zero: unlimited) and in the process's
// descriptor limit, if each connection needs the given number of descriptors. A quarter of the descriptors remains
// for files and peers, so that clients cannot cut a node off from its cluster.
func ConnectionLimit(memory int64, descriptors int) int {
	files := platform.OpenFileLimit()
	limit := min(MaxConnections, (files-files/4)/descriptors)
	if memory > 0 {
		limit = int(min(int64(limit), max(memory/memoryPerConnection, 256)))
	}
	return max(limit, 1)
}

// Limiter enforces the limits of one server. It is safe for concurrent use.
type Limiter struct {
	*reporter
	conns   connections
	buffers buffers
	work    work
	parked  atomic.Int64
	// socketBuffer limits the kernel's buffers for each connection, which count against a container's memory. Zero
	// leaves their size to the kernel.
	socketBuffer int
}

// New returns a Limiter for one call of [Limiter.Serve].
func New(c Config) *Limiter {
	l := &Limiter{reporter: newReporter(c.Logger)}
	memory := c.Memory
	if memory <= 0 {
		memory = math.MaxInt64
	}
	l.conns = connections{
		limit: c.Connections, grace: connectionGrace, open: map[*conn]struct{}{}, closed: make(chan struct{}, 1),
	}
	l.buffers = buffers{
		size: min(max(memory/16, 8<<20), 256<<20), reporter: l.reporter, held: map[*Reservation]struct{}{},
		maxWait: maxBufferWait, grace: bufferGrace,
	}
	// Limit the requests that wait for memory, because each occupies a connection, and the kernel buffers the start of
	// its body.
	l.buffers.maxWaiters = max(1, min(int(l.buffers.size/memoryPerConnection), c.Connections/16))
	l.work = newWork(memory)
	if memory <= 1<<30 {
		l.socketBuffer = int(max(memory/4096, 64<<10))
	}
	return l
}

type connKey struct{}

// Serve is s.Serve(listener) within the limits. It sets s.ConnState and s.ConnContext, and wraps s.Handler.
//
// A listener from crypto/tls works, but s then sees plain connections: Request.TLS is nil and HTTP/2 is off. Any
// other wrapper of a connection should have a NetConn method, like tls.Conn.
func (l *Limiter) Serve(s *http.Server, listener net.Listener) error {
	s.ConnState = func(c net.Conn, state http.ConnState) { c.(*conn).setState(state) }
	s.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, c)
	}
	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A new connection is waiting for room. Close this connection after its response, because a busy connection is
		// never evicted.
		if l.conns.crowded.Load() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
	return s.Serve(&limitedListener{Listener: listener, limiter: l, done: make(chan struct{})})
}

// Park admits a request that may keep its connection for long without stalling, such as a wait or a stream. Such
// requests cannot be evicted, so they get at most 7/8 of the connections, and then a too-busy *lease.Error. After a nil
// result, the caller must call [Limiter.Unpark].
//
// The last eighth stays free for renewals, releases and health checks.
func (l *Limiter) Park() error {
	limit := l.conns.limit - l.conns.limit/8
	if l.parked.Add(1) <= int64(limit) {
		return nil
	}
	l.parked.Add(-1)
	return l.Refuse(LongRequests, fmt.Sprintf("the limit of %d long-running requests per server is reached", limit))
}

// Unpark ends a request that [Limiter.Park] admitted.
func (l *Limiter) Unpark() { l.parked.Add(-1) }

// Usage is a snapshot of what a server uses, and of its limits.
type Usage struct {
	Connections, MaxConnections     int
	BufferedBytes, MaxBufferedBytes int64
}

// Usage returns the current usage.
func (l *Limiter) Usage() Usage {
	l.conns.mu.Lock()
	defer l.conns.mu.Unlock()
	l.buffers.mu.Lock()
	defer l.buffers.mu.Unlock()
	return Usage{len(l.conns.open), l.conns.limit, l.buffers.used, l.buffers.size}
}

// Refusal wraps a too-busy *lease.Error whose limit has already been counted and logged.
type Refusal struct{ error }

// Unwrap returns the *lease.Error.
func (r Refusal) Unwrap() error { return r.error }

func tooBusy(detail string) error {
	return Refusal{&lease.Error{Code: lease.CodeTooBusy, Detail: detail, RetryAfter: time.Second}}
}
