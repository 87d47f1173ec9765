// Package memnet is an in-memory TCP network with faults, for tests that run under testing/synctest.
//
// It starts no goroutines, and blocks only on channels, so simulated time advances while data is in transit.
// As in TCP, a connection delivers its bytes in order or not at all. There are no keep-alives: a connection
// over a cut link stays open until one end closes it.
package memnet

import (
	"math/rand/v2"
	"sync"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
)

// Latency is the one-way delay of a link without faults. It is not zero, so that a retry loop advances time.
const Latency = 100 * time.Microsecond

// Link describes the faults of one direction between two hosts. The zero Link has none.
type Link struct {
	// Cut delays all data, and the closing and opening of connections, until Cut is false again.
	Cut bool
	// Reject refuses new connections, as a firewall does.
	Reject bool
	// Delay is added to the transit time of every connection. Spread makes connections differ: each adds a further
	// delay from 0 to Spread, which stays the same for that connection.
	Delay, Spread time.Duration
	// Loss is the probability that a write must be retransmitted, which delays its connection by 0.2 to 1 s.
	Loss float64
	// Rate limits each connection, in bytes per second. Zero means no limit.
	Rate int
}

// delay returns the transit time of one write. share, from 0 to 1, is the fraction of l.Spread that the write's
// connection adds.
func (l Link) delay(share float64) time.Duration {
	d := Latency + rand.N(Latency/10) + l.Delay + time.Duration(share*float64(l.Spread))
	if l.Loss > 0 && rand.Float64() < l.Loss {
		d += 200*time.Millisecond + rand.N(800*time.Millisecond)
	}
	return d
}

type route struct{ from, to *Host }

// Network connects hosts. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex // guards everything in the package
	hosts     map[string]*Host
	links     map[route]Link
	listeners map[string]*listener // by address; a closed listener stays until it is replaced
	conns     map[*conn]struct{}   // the open ends of connections
	changed   task.Broadcast       // notified by update
}

// New returns a network without hosts.
func New() *Network {
	return &Network{
		hosts:     map[string]*Host{},
		links:     map[route]Link{},
		listeners: map[string]*listener{},
		conns:     map[*conn]struct{}{},
	}
}

// Host returns the host with a name, creating it if necessary.
func (n *Network) Host(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.hosts[name] == nil {
		n.hosts[name] = &Host{network: n}
	}
	return n.hosts[name]
}

// Link returns the faults from one host to another.
func (n *Network) Link(from, to *Host) Link {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.links[route{from, to}]
}

// Change changes the faults from one host to another. Data in transit keeps its delay.
func (n *Network) Change(from, to *Host, change func(*Link)) {
	n.update(func() {
		l := n.links[route{from, to}]
		change(&l)
		n.links[route{from, to}] = l
	})
}

// Heal removes the faults from one host to another. Data in transit arrives at once.
func (n *Network) Heal(from, to *Host) {
	n.update(func() {
		delete(n.links, route{from, to})
		for c := range n.conns {
			if c.host == to && c.peer.host == from {
				c.hurry()
			}
		}
	})
}

// Reset breaks the connections between two hosts. Data in transit is lost, and both ends get ECONNRESET.
func (n *Network) Reset(a, b *Host) {
	n.update(func() {
		for c := range n.conns {
			if c.host == a && c.peer.host == b || c.host == b && c.peer.host == a {
				c.inbox, c.buffered, c.reset = nil, 0, true
			}
		}
	})
}

// update makes a change, and lets everything that is blocked check whether it can continue.
func (n *Network) update(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	n.changed.Notify()
	for c := range n.conns {
		c.wake()
	}
}

// passes reports whether data gets from one host to another.
func (n *Network) passes(from, to *Host) bool {
	return !from.unplugged && !to.unplugged && !n.links[route{from, to}].Cut
}

// wait unlocks n.mu until it can receive from ready or cancel, and then locks n.mu again.
func wait[T any](n *Network, ready <-chan T, cancel <-chan struct{}) {
	n.mu.Unlock()
	defer n.mu.Lock()
	if cancel == nil {
		<-ready
		return
	}
	select {
	case <-ready:
	case <-cancel:
	}
}
