package blocktest

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// relay forwards a helper's connections to their server. It counts their round trips, and can make a round trip fail.
type relay struct {
	trips   atomic.Int64 // round trips, counted when a response begins, before the client can see it
	latency atomic.Int64 // a time.Duration that delays each response
	trap    atomic.Pointer[trap]
}

// listen forwards connections from an address to the target, and returns the address at which it listens.
func (r *relay) listen(t *testing.T, network, address, target string) string {
	listener, err := net.Listen(network, address)
	testkit.Must(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			server, err := net.Dial(network, target)
			if err != nil {
				client.Close()
				continue
			}
			l := &link{relay: r}
			go forward(server, client, l.request)
			go forward(client, server, l.response)
		}
	}()
	return listener.Addr().String()
}

// forward copies data until its source ends or passes returns false. Closing the destination ends the other direction.
func forward(to, from net.Conn, passes func([]byte) bool) {
	defer to.Close()
	buffer := make([]byte, 16<<10)
	for n, err := from.Read(buffer); err == nil && passes(buffer[:n]); n, err = from.Read(buffer) {
		to.Write(buffer[:n])
	}
}

// link is one connection through a relay.
type link struct {
	relay    *relay
	awaiting atomic.Bool          // the client has sent data since the server last did
	sprung   atomic.Pointer[trap] // the trap that applies to the awaited response
}

func (l *link) request(data []byte) (passes bool) {
	continues, trap := l.awaiting.Swap(true), l.relay.trap.Load()
	if continues || trap == nil || !trap.springs(data) {
		return true
	}
	l.sprung.Store(trap)
	return trap.kind != cutBefore
}

func (l *link) response([]byte) (passes bool) {
	if !l.awaiting.Load() {
		return true
	}
	time.Sleep(time.Duration(l.relay.latency.Load()))
	l.awaiting.Store(false)
	l.relay.trips.Add(1)
	trap := l.sprung.Swap(nil)
	if trap != nil && trap.kind == cancellation {
		trap.cancel()
		return true
	}
	return trap == nil
}
