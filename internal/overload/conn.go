package overload

import (
	"bytes"
	"errors"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"
)

const (
	// FreeBytes is how much of a request body or a response is not counted against the memory budget. The connection
	// limit bounds the total of these bytes.
	FreeBytes = 16 << 10
	// Once a request's headers exceed freeHeaderBytes, they must reserve headerCost bytes of the memory budget. Parsed
	// headers can be many times larger than their text.
	freeHeaderBytes = 8 << 10
	headerCost      = 512 << 10
	// progressBytes is how much a transfer must advance for its stalled time to be reset. A client therefore cannot
	// avoid eviction by sending a byte now and then.
	progressBytes = 64 << 10
	// halfClosedSilence is how long a client may send nothing after the server has closed its own side.
	halfClosedSilence = 5 * time.Second
)

var (
	errEvicted = tooBusy("the request body arrived too slowly while other requests needed its memory")
	started    = time.Now()
)

// monotonic returns a positive time in nanoseconds.
func monotonic() int64 { return int64(time.Since(started)) + 1 }

// conn measures how long its client keeps the server waiting.
type conn struct {
	net.Conn
	socket  net.Conn // the connection below TLS; closing it never blocks, unlike closing a TLS connection
	limiter *Limiter
	unread  []byte // the first bytes of a request, which [Socket.ReturnToHTTP] has consumed and Read must return

	state            atomic.Int32 // an http.ConnState
	reading, writing atomic.Int64 // when the Read or Write in progress began, or zero
	// stalled is the nanoseconds spent in finished reads and writes, and moved is the bytes that they transferred. Both
	// restart from zero when the connection changes its state, or moved reaches progressBytes.
	stalled, moved    atomic.Int64
	header            atomic.Pointer[Reservation]
	evicted, timedOut atomic.Bool
	halfClosed        atomic.Bool
	executing         atomic.Bool // a handler has taken the connection over as a [Socket], and is executing a request
	// readInterrupted and writeInterrupted mean that the server has interrupted a transfer, by setting a deadline in
	// the past. The resulting timeout is not reported as a slow client.
	readInterrupted, writeInterrupted atomic.Bool
}

func newConn(accepted net.Conn, l *Limiter) *conn {
	c := &conn{Conn: accepted, socket: accepted, limiter: l}
	for {
		wrapper, ok := c.socket.(interface{ NetConn() net.Conn })
		if !ok {
			break
		}
		c.socket = wrapper.NetConn()
	}
	if tcp, ok := c.socket.(*net.TCPConn); ok && l.socketBuffer > 0 {
		// Ignore errors: the socket then keeps the kernel's default buffer sizes.
		_ = tcp.SetReadBuffer(l.socketBuffer)
		_ = tcp.SetWriteBuffer(l.socketBuffer)
	}
	return c
}

// setState is called by net/http. A connection becomes active when a request's headers are complete.
func (c *conn) setState(state http.ConnState) {
	c.state.Store(int32(state))
	c.forgive()
	if c.header.Load() != nil {
		c.header.Swap(nil).Release()
	}
}

func (c *conn) awaitsHeader() bool {
	state := http.ConnState(c.state.Load())
	return state == http.StateNew || state == http.StateIdle
}

func (c *conn) forgive() {
	c.stalled.Store(0)
	c.moved.Store(0)
}

// stall returns how long the client has kept the server waiting, or zero if the server is not waiting for it now.
func (c *conn) stall(now int64) time.Duration {
	since := max(c.reading.Load(), c.writing.Load())
	if since == 0 || c.executing.Load() {
		return 0
	}
	return time.Duration(c.stalled.Load() + now - since)
}

// finish accounts for a read or write that has transferred n bytes. It adds the call's duration to the connection's
// stalled time, which restarts from zero after enough progress. since holds when the call began.
func (c *conn) finish(since *atomic.Int64, n int) {
	if begun := since.Swap(0); begun != 0 {
		c.stalled.Add(monotonic() - begun)
	}
	if c.moved.Add(int64(n)) >= progressBytes {
		c.forgive()
	}
}

func (c *conn) Read(p []byte) (int, error) {
	if len(c.unread) > 0 {
		n := copy(p, c.unread)
		c.unread = c.unread[n:]
		return n, nil
	}
	if len(p) == 1 { // net/http reads one byte to watch for a disconnect while a handler runs; it expects no data
		return c.Conn.Read(p)
	}
	header := c.awaitsHeader()
	if header && c.moved.Load() >= freeHeaderBytes && c.header.Load() == nil {
		reservation, err := c.limiter.buffers.reserve(nil, c, headerCost)
		if err != nil {
			c.abort() // close without a response, because the request's headers are incomplete
			return 0, err
		}
		c.header.Store(reservation)
	}
	if c.halfClosed.Load() {
		_ = c.Conn.SetReadDeadline(time.Now().Add(halfClosedSilence))
	}
	var n int
	var err error
	if !c.evicted.Load() {
		c.reading.Store(monotonic())
		n, err = c.Conn.Read(p)
		c.finish(&c.reading, n)
	}
	switch {
	case n == 0 && c.evicted.Load():
		return 0, errEvicted
	case err == nil, c.halfClosed.Load(), !header && c.readInterrupted.Load():
	case !header:
		c.reportTimeout(err, BodyTimeout, "a request body did not arrive in time")
	case c.moved.Load() == 0 && http.ConnState(c.state.Load()) == http.StateIdle:
		c.reportTimeout(err, IdleTimeout, "closed an idle connection")
	default:
		c.reportTimeout(err, HeaderTimeout, "a TLS handshake or request headers did not arrive in time")
	}
	return n, err
}

// Write writes p, and counts a large p against the memory budget. It does so even if that exceeds the budget, because
// the memory is already in use.
func (c *conn) Write(p []byte) (written int, err error) {
	if bytes.HasPrefix(p, []byte("HTTP/1.1 431 ")) { // count this response here, because net/http sends it without calling a handler
		c.limiter.Reached(HeaderSize, "a request's headers are too large", "client", c.RemoteAddr().String())
	}
	if len(p) > FreeBytes {
		defer c.limiter.buffers.charge(c, int64(len(p))).Release()
	}
	for len(p) > 0 && err == nil { // write in pieces, so that a client that keeps reading is not seen as stalled
		var n int
		c.writing.Store(monotonic())
		n, err = c.Conn.Write(p[:min(len(p), progressBytes)])
		c.finish(&c.writing, n)
		written, p = written+n, p[n:]
	}
	if err != nil && !c.writeInterrupted.Load() {
		c.reportTimeout(err, WriteTimeout, "a response was not read in time")
	}
	return written, err
}

func (c *conn) SetReadDeadline(t time.Time) error {
	noteInterruption(&c.readInterrupted, t)
	return c.Conn.SetReadDeadline(t)
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	noteInterruption(&c.writeInterrupted, t)
	return c.Conn.SetWriteDeadline(t)
}

// noteInterruption sets interrupted if the server is setting a deadline in the past, which it does to interrupt a read
// or write. A future deadline clears the flag. Removing the deadline does not, because the interrupted call may not
// have returned and read the flag yet.
func noteInterruption(interrupted *atomic.Bool, deadline time.Time) {
	if !deadline.IsZero() {
		interrupted.Store(time.Until(deadline) <= 0)
	}
}

// reportTimeout logs and counts err under the given limit, if it is the connection's first timeout.
func (c *conn) reportTimeout(err error, limit Limit, detail string) {
	if errors.Is(err, os.ErrDeadlineExceeded) && !c.timedOut.Swap(true) {
		c.limiter.Reached(limit, detail, "client", c.RemoteAddr().String())
	}
}

// evict interrupts the connection of a stalled client, and reports whether this is its first eviction. If the client
// was sending a body, only the read fails, so that the handler can still respond. Otherwise the connection is closed.
func (c *conn) evict() bool {
	first := !c.evicted.Swap(true)
	if c.writing.Load() != 0 || c.awaitsHeader() {
		c.abort()
	} else {
		_ = c.socket.SetReadDeadline(time.Unix(1, 0)) // fails only if the connection is closed
	}
	return first
}

// abort closes the connection without blocking.
func (c *conn) abort() {
	if tcp, ok := c.socket.(*net.TCPConn); ok && c.writing.Load() != 0 {
		_ = tcp.SetLinger(0) // reset the connection, or the kernel would keep the unread response
	}
	_ = c.socket.Close()
	c.limiter.conns.remove(c)
}

// CloseWrite closes only the sending side, so that a tunnel such as a WebSocket can forward a half-close from the
// service. Without this method, httputil.ReverseProxy would close both directions.
//
// From then on, a read fails if the client is silent for halfClosedSilence. The service has usually closed its
// connection completely, and an idle client would otherwise occupy one of the limited connections forever.
func (c *conn) CloseWrite() error {
	half, ok := c.Conn.(interface{ CloseWrite() error })
	if !ok {
		return errors.ErrUnsupported
	}
	c.halfClosed.Store(true)
	// Apply the limit to a read that is already blocked, too.
	_ = c.Conn.SetReadDeadline(time.Now().Add(halfClosedSilence))
	return half.CloseWrite()
}

func (c *conn) Close() error {
	defer c.limiter.conns.remove(c)
	return c.Conn.Close()
}
