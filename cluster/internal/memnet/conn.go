package memnet

import (
	"bytes"
	"cmp"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"time"
)

const (
	// window is how many bytes can be written to a connection before its other end must read.
	window = 256 << 10
	// packetSize is the unit in which data arrives over a link with a limited rate.
	packetSize = 1400
)

// conn is one end of a connection. It supports one reader and one writer at a time.
type conn struct {
	host  *Host
	peer  *conn
	addr  address
	share float64 // the fraction of Link.Spread that is added to this connection's delay

	inbox    []packet
	buffered int       // bytes in inbox
	last     time.Time // the arrival time of the last packet, or of the peer's close
	closed   bool
	reset    bool
	refused  bool // the peer was closed when a write reached it

	reader, writer blocked
}

type packet struct {
	data    []byte
	arrives time.Time
}

// blocked is the state of a Read or Write that waits. Any code that changes what the call waits for must set the timer
// to the time at which the call can continue.
type blocked struct {
	deadline time.Time
	waiting  bool
	timer    *time.Timer
}

func (b *blocked) expired() bool { return !b.deadline.IsZero() && !time.Now().Before(b.deadline) }

// wakeAt sets the timer to the deadline or at, whichever is first. A zero time means never.
func (b *blocked) wakeAt(at time.Time) {
	if at.IsZero() || !b.deadline.IsZero() && b.deadline.Before(at) {
		at = b.deadline
	}
	if at.IsZero() {
		b.timer.Stop()
	} else {
		b.timer.Reset(time.Until(at))
	}
}

func connect(from *Host, l *listener) (near, far *conn) {
	near = &conn{host: from, addr: address(net.JoinHostPort(cmp.Or(from.source, "127.0.0.1"), "0")), share: rand.Float64()}
	far = &conn{host: l.host, addr: l.addr, share: near.share, peer: near}
	near.peer = far
	from.network.conns[near], from.network.conns[far] = struct{}{}, struct{}{}
	return near, far
}

// block waits until the call that uses b may be able to continue.
func (c *conn) block(b *blocked) {
	if b.timer == nil {
		b.timer = time.NewTimer(time.Hour)
	}
	b.waiting = true
	c.wake()
	wait(c.host.network, b.timer.C, nil)
	b.waiting = false
}

// wake sets the timers of a blocked Read and a blocked Write to the time at which each may be able to continue.
func (c *conn) wake() {
	for _, b := range []*blocked{&c.reader, &c.writer} {
		switch {
		case !b.waiting:
		case c.closed:
			b.timer.Reset(0)
		case c.host.paused:
			b.timer.Stop()
		case c.reset, b == &c.writer && c.room() > 0:
			b.timer.Reset(0)
		case b == &c.reader:
			b.wakeAt(c.nextArrival())
		default:
			b.wakeAt(time.Time{})
		}
	}
}

// nextArrival returns when there is data or a close to read, or zero if nothing is on its way.
func (c *conn) nextArrival() time.Time {
	switch {
	case !c.host.network.passes(c.peer.host, c.host):
	case len(c.inbox) > 0:
		return c.inbox[0].arrives
	case c.peer.closed:
		return c.last
	}
	return time.Time{}
}

func arrived(at time.Time) bool { return !at.IsZero() && !at.After(time.Now()) }

// room returns how many bytes can be written without blocking.
func (c *conn) room() int { return window - c.peer.buffered }

// failure returns the error with which a Read or Write must end now, or nil. b has that call's deadline.
func (c *conn) failure(b *blocked) error {
	switch {
	case c.closed:
		return net.ErrClosed
	case c.host.paused:
	case b.expired():
		return os.ErrDeadlineExceeded
	case c.reset:
		return syscall.ECONNRESET
	}
	return nil
}

func (c *conn) Read(p []byte) (int, error) {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	for {
		if err := c.failure(&c.reader); err != nil {
			return 0, &net.OpError{Op: "read", Net: "tcp", Addr: c.peer.addr, Err: err}
		}
		if !c.host.paused && arrived(c.nextArrival()) {
			break
		}
		c.block(&c.reader)
	}
	if len(c.inbox) == 0 {
		return 0, io.EOF
	}
	first := &c.inbox[0]
	n := copy(p, first.data)
	if first.data = first.data[n:]; len(first.data) == 0 {
		c.inbox = append(c.inbox[:0], c.inbox[1:]...)
	}
	c.buffered -= n
	if c.peer.writer.waiting {
		c.peer.wake()
	}
	return n, nil
}

func (c *conn) Write(p []byte) (written int, _ error) {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	for written < len(p) {
		err := c.failure(&c.writer)
		if err == nil && c.refused && !c.host.paused && arrived(c.nextArrival()) {
			err = syscall.EPIPE
		}
		switch {
		case err != nil:
			return written, &net.OpError{Op: "write", Net: "tcp", Addr: c.peer.addr, Err: err}
		case c.host.paused || c.room() == 0:
			c.block(&c.writer)
		case c.peer.closed:
			// The peer has closed. As in TCP, this write seems to succeed, and only a later write fails.
			c.refused = true
			return len(p), nil
		default:
			n := min(len(p)-written, c.room())
			c.send(bytes.Clone(p[written : written+n]))
			written += n
		}
	}
	return written, nil
}

// send puts data on its way. Without data, it only sets the time at which a close arrives.
func (c *conn) send(data []byte) {
	to, link := c.peer, c.host.network.links[route{c.host, c.peer.host}]
	if at := time.Now().Add(link.delay(c.share)); at.After(to.last) {
		to.last = at
	}
	to.buffered += len(data)
	for len(data) > 0 {
		n := len(data)
		if link.Rate > 0 {
			n = min(n, packetSize)
			to.last = to.last.Add(time.Duration(n) * time.Second / time.Duration(link.Rate))
		}
		to.inbox, data = append(to.inbox, packet{data[:n], to.last}), data[n:]
	}
	to.wake()
}

// hurry makes everything in transit to this end arrive now.
func (c *conn) hurry() {
	c.last = time.Now()
	for i := range c.inbox {
		c.inbox[i].arrives = c.last
	}
}

func (c *conn) Close() error {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	c.close()
	return nil
}

func (c *conn) close() {
	if c.closed {
		return
	}
	c.closed, c.inbox, c.buffered = true, nil, 0
	delete(c.host.network.conns, c)
	c.send(nil)
	c.wake()
}

func (c *conn) LocalAddr() net.Addr  { return c.addr }
func (c *conn) RemoteAddr() net.Addr { return c.peer.addr }

func (c *conn) SetDeadline(t time.Time) error      { return c.setDeadline(t, &c.reader, &c.writer) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(t, &c.reader) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.writer) }

func (c *conn) setDeadline(t time.Time, calls ...*blocked) error {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	for _, b := range calls {
		b.deadline = t
	}
	c.wake()
	return nil
}
