package overload

import "context"

// Socket is a connection that a handler has taken over, and that carries one request after another, each of at most
// FreeBytes. Its reader runs all the time, so the Limiter cannot tell from a read that it waits for the client.
type Socket struct{ conn *conn }

// SocketIn returns the connection of ctx's request, which must have come through [Limiter.Serve].
func SocketIn(ctx context.Context) Socket { return Socket{ctx.Value(connKey{}).(*conn)} }

// Begin notes that a request has arrived. Until End, the connection is not evicted.
func (s Socket) Begin() { s.conn.executing.Store(true) }

// End notes that the request has been executed, and that the server waits for the client again. It reports whether
// the connection must close after the response, because others wait for a place.
func (s Socket) End() (crowded bool) {
	c := s.conn
	if since := c.reading.Load(); since != 0 {
		c.reading.CompareAndSwap(since, monotonic())
	}
	c.forgive()
	c.executing.Store(false)
	return c.limiter.conns.crowded.Load()
}
