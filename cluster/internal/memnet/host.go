package memnet

import (
	"context"
	"net"
	"syscall"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
)

// Host is a machine that runs one process at a time. It can listen at any address.
type Host struct {
	network   *Network
	paused    bool
	unplugged bool
	kills     int
	source    string // the IP address that its connections come from
}

// SetSource sets the IP address from which the host's later connections seem to come. It need not listen there.
func (h *Host) SetSource(ip string) { h.network.update(func() { h.source = ip }) }

// SetPaused stops or continues the host's process. While it is paused, its calls block regardless of deadlines,
// but its kernel still accepts connections and buffers data.
func (h *Host) SetPaused(paused bool) { h.network.update(func() { h.paused = paused }) }

// SetUnplugged cuts or restores all links of the host, independently of their own faults.
func (h *Host) SetUnplugged(unplugged bool) { h.network.update(func() { h.unplugged = unplugged }) }

// Kill closes the host's listeners and connections, fails its dials and ends a pause. If the host is unplugged,
// what it has sent is lost.
func (h *Host) Kill() {
	n := h.network
	n.update(func() {
		h.paused = false
		h.kills++
		for _, l := range n.listeners {
			if l.host == h {
				l.close()
			}
		}
		for c := range n.conns {
			if c.peer.host == h && h.unplugged {
				c.inbox, c.buffered = nil, 0
			}
			if c.host == h {
				c.close()
			}
		}
	})
}

// Dial connects to a listener, which takes one round trip.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	kills, to := h.kills, h
	if l := n.listeners[addr]; l != nil {
		to = l.host
	}
	roundTrip := n.links[route{h, to}].delay(0) + n.links[route{to, h}].delay(0)
	wait(n, time.After(roundTrip), ctx.Done())
	for h.kills == kills && ctx.Err() == nil && (h.paused || !n.passes(h, to) || !n.passes(to, h)) {
		wait(n, n.changed.Listen(), ctx.Done())
	}
	var err error
	switch l := n.listeners[addr]; {
	case h.kills != kills:
		err = net.ErrClosed
	case ctx.Err() != nil:
		err = ctx.Err()
	case l == nil || l.closed || n.links[route{h, to}].Reject:
		err = syscall.ECONNREFUSED
	default:
		near, far := connect(h, l)
		l.backlog = append(l.backlog, far)
		l.ready.Notify()
		return near, nil
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: address(addr), Err: err}
}

// Listen listens at a host:port.
func (h *Host) Listen(addr string) (net.Listener, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.listeners[addr]; l != nil && !l.closed {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: address(addr), Err: syscall.EADDRINUSE}
	}
	n.listeners[addr] = &listener{host: h, addr: address(addr), ready: task.NewSignal()}
	return n.listeners[addr], nil
}

// Abandon makes later dials to a host:port hang, until a host listens there again. Its listener must be closed.
func (n *Network) Abandon(addr string) {
	n.update(func() { n.listeners[addr] = &listener{host: &Host{network: n, unplugged: true}, closed: true} })
}

type listener struct {
	host    *Host
	addr    address
	backlog []*conn
	closed  bool
	ready   task.Signal
}

func (l *listener) Accept() (net.Conn, error) {
	n := l.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, net.ErrClosed
		}
		wait(n, l.ready, nil)
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

func (l *listener) Close() error {
	l.host.network.mu.Lock()
	defer l.host.network.mu.Unlock()
	l.close()
	return nil
}

func (l *listener) close() {
	for _, c := range l.backlog {
		c.close()
	}
	l.backlog, l.closed = nil, true
	l.ready.Notify()
}

func (l *listener) Addr() net.Addr { return l.addr }

type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }
