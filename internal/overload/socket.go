package overload

import (
	"context"
	"net"
	"net/http"
	"time"
)

// Socket is a connection that a handler has taken over, and that carries one request after another, each of at most
// FreeBytes. A read is always in progress, even while a request executes, so the handler must call Begin and End to
// tell the Limiter when the server is waiting for the client.
type Socket struct {
	conn   *conn
	server *http.Server
}

// SocketIn returns the connection of ctx's request, which must have come through [Limiter.Serve].
func SocketIn(ctx context.Context) Socket {
	return Socket{ctx.Value(connKey{}).(*conn), ctx.Value(http.ServerContextKey).(*http.Server)}
}

// Begin notes that a request has arrived. Until End, the connection is not evicted.
func (s Socket) Begin() { s.conn.executing.Store(true) }

// End notes that the request has been executed, and that the server waits for the client again. It reports whether the
// connection must close after the response, because other connections are waiting to be admitted.
func (s Socket) End() (crowded bool) {
	c := s.conn
	if since := c.reading.Load(); since != 0 {
		c.reading.CompareAndSwap(since, monotonic())
	}
	c.forgive()
	c.executing.Store(false)
	return c.limiter.conns.crowded.Load()
}

// ReturnToHTTP hands the connection back to the HTTP server, and reports whether it did. If not, the caller must close
// the connection.
//
// It first waits for the start of the next request, for up to the server's idle timeout or until ctx ends. Without that
// wait, the server would close an idle connection too early: it treats the connection as new, and so applies its short
// timeout for headers.
func (s Socket) ReturnToHTTP(ctx context.Context) bool {
	c := s.conn
	c.setState(http.StateIdle)
	// Ignore errors from setting the deadlines. If that fails, the read that follows fails too.
	_ = c.SetWriteDeadline(time.Time{})
	_ = c.SetReadDeadline(time.Now().Add(s.server.IdleTimeout))
	stop := context.AfterFunc(ctx, c.abort)
	start := make([]byte, len("GET "))
	n, _ := c.Read(start)
	if !stop() || n == 0 {
		return false
	}
	c.unread = start[:n]
	once := &returned{conn: c, addr: c.LocalAddr()}
	// Serve accepts the one connection, starts a goroutine for it, and then returns the error of its next Accept.
	_ = s.server.Serve(once)
	return once.conn == nil
}

// returned is a listener that has one connection.
type returned struct {
	conn net.Conn // nil once the connection is accepted
	addr net.Addr
}

func (l *returned) Accept() (net.Conn, error) {
	conn := l.conn
	if conn == nil {
		return nil, net.ErrClosed
	}
	l.conn = nil
	return conn, nil
}

func (l *returned) Addr() net.Addr { return l.addr }
func (*returned) Close() error     { return nil }
