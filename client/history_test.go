package client_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

var historySeeds = flag.Uint64("history-seeds", 0, "the number of histories of faults for each kind of endpoint; 0 uses the tier's")

var allNodes = []int{0, 1, 2}

// history is one client on a network whose faults follow from a seed. The client's own jitter does not.
type history struct {
	t       *testing.T
	random  *rand.Rand
	network *simulatedNetwork
	client  *client.Client
}

func newHistory(t *testing.T, front frontEnd, seed uint64, sockets bool) *history {
	ttl := []time.Duration{15 * time.Second, shortTTL}[seed%2]
	n := newSimulatedNetwork(front, ttl, seed)
	n.sockets = sockets
	c := newClient(t, nil, client.Config{Endpoints: n.endpoints()})
	c.UseTestClock(func() time.Duration { return 0 })
	c.UseNetwork(n.lookUp, n.connect)
	t.Cleanup(func() {
		c.Close()
		n.change((*simulatedNode).stop, allNodes...)
		time.Sleep(time.Minute) // simulated time must not end while a goroutine sleeps
	})
	return &history{t, rand.New(rand.NewPCG(seed, 0)), n, c}
}

// overlap makes calls at the same time, which may fail.
func (h *history) overlap(count int) {
	ctx, cancel := context.WithTimeout(h.t.Context(), 5*time.Second)
	defer cancel()
	var running sync.WaitGroup
	for range count {
		running.Go(func() { h.client.Get(ctx, "a/b") })
	}
	running.Wait()
}

// work uses the client for some seconds.
func (h *history) work() {
	for range 1 + h.random.IntN(2) {
		h.overlap(1 + h.random.IntN(3))
		time.Sleep(time.Duration(h.random.IntN(4000)) * time.Millisecond)
	}
}

// fault causes one fault, which may last into the next.
func (h *history) fault() {
	n, order := h.network, h.random.Perm(len(allNodes))
	some := order[:1+h.random.IntN(len(order))]
	switch h.random.IntN(5) {
	case 0, 1:
		h.t.Logf("all nodes restart, %v before the others", order[0])
		n.change((*simulatedNode).stop, order...)
		n.change((*simulatedNode).heal, order[0])
		h.work()
		n.change((*simulatedNode).heal, order...)
	case 2:
		how := []admission{refuses, ignores}[h.random.IntN(2)]
		h.t.Logf("each of %v %s new connections", some, how)
		n.change(func(node *simulatedNode) { node.admission = how }, some...)
	case 3:
		h.t.Logf("%v stop", some)
		n.change((*simulatedNode).stop, some...)
	case 4:
		h.t.Logf("%v are replaced", some)
		n.change(func(node *simulatedNode) {
			node.stop()
			node.heal()
			if !n.list {
				node.address = n.newAddress()
			}
		}, some...)
	}
	h.work()
}

// live causes some faults, and heals them.
func (h *history) live(faults int) {
	for range faults {
		h.fault()
	}
	h.network.change((*simulatedNode).heal, allNodes...)
}

// wantLeaseKept holds a lease, and causes a fault that lasts for two TTLs.
func (h *history) wantLeaseKept(fault func()) {
	h.t.Helper()
	held, err := h.client.Hold(h.t.Context(), lease.AcquireRequest{Resource: "a/b", Holder: "A", TTL: h.network.ttl})
	check(h.t, err)
	defer held.Detach()
	fault()
	select {
	case <-held.Context().Done():
		h.t.Errorf("a lease of %v ended with %q, want it kept", h.network.ttl, context.Cause(held.Context()))
	case <-time.After(2 * h.network.ttl):
	}
}

// write makes writes at the same time, which must succeed.
func (h *history) write(count int) {
	concurrently(count, func(int) {
		if err := calls["renew"](h.t.Context(), h.client); err != nil {
			h.t.Error(err)
		}
	})
}

// useOnlySockets makes the client write on sockets, and send nothing else, for longer than any idle timeout.
func (h *history) useOnlySockets(count int) {
	time.Sleep(time.Minute) // a fault may have interrupted a handshake
	for range 10 * count {
		h.write(count)
	}
	overHTTP := func() (n int) {
		h.network.change(func(*simulatedNode) { n = h.network.overHTTP }, 0)
		return n
	}
	before := overHTTP()
	for range 10 {
		time.Sleep(20 * time.Second)
		h.write(count)
	}
	if n := overHTTP() - before; n > 0 {
		h.t.Fatalf("a busy client sent %d requests over HTTP, want none", n)
	}
}

// eachHistory runs a test with a new client, and with clients that have lived through faults. It runs each a second
// time, after the client has used only a socket.
func eachHistory(t *testing.T, test func(*history)) {
	for name, front := range map[string]frontEnd{
		"list": {list: true}, "name": {}, "balancer": {balancers: 1}, "balancer with three addresses": {balancers: 3},
	} {
		for transport, sockets := range map[string]bool{"HTTP": false, "socket": true} {
			run := func(past string, seed uint64, live func(*history)) {
				bubble(t, name+"/"+transport+"/"+past, func(t *testing.T) {
					h := newHistory(t, front, seed, sockets)
					live(h)
					if sockets {
						h.useOnlySockets(1)
					}
					test(h)
				})
			}
			run("new client", 0, func(*history) {})
			for seed := range cmp.Or(*historySeeds, testkit.ByTier[uint64](t, 1, 3, 8)) {
				run(fmt.Sprint("seed ", seed), seed, func(h *history) { h.live(1 + h.random.IntN(4)) })
			}
		}
	}
}

func TestLeaseSurvivesAFrozenNodeAfterAnyHistory(t *testing.T) {
	for _, frozen := range allNodes {
		t.Run(fmt.Sprint("node ", frozen), func(t *testing.T) {
			eachHistory(t, func(h *history) {
				h.wantLeaseKept(func() {
					h.network.change(func(node *simulatedNode) { node.frozen, h.network.badPicks = true, 5 }, frozen)
				})
			})
		})
	}
}

func TestLeaseSurvivesWithoutNewConnectionsAfterAnyHistory(t *testing.T) {
	for _, how := range []admission{refuses, ignores} {
		t.Run(string(how), func(t *testing.T) {
			eachHistory(t, func(h *history) {
				h.wantLeaseKept(func() {
					h.network.change(func(node *simulatedNode) { node.admission = how }, allNodes...)
					h.overlap(3)
				})
			})
		})
	}
}

func TestMoreLeasesAreTakenWithoutNewConnectionsAfterAnyHistory(t *testing.T) {
	eachHistory(t, func(h *history) {
		var all []*client.Held
		hold := func() {
			held, err := h.client.Hold(h.t.Context(), lease.AcquireRequest{Resource: "a/b", Holder: "A", TTL: h.network.ttl})
			check(h.t, err)
			h.t.Cleanup(held.Detach)
			all = append(all, held)
		}
		hold()
		h.network.change(func(node *simulatedNode) { node.admission = ignores }, allNodes...)
		for range 20 {
			hold()
		}
		for range 16 { // reads and writes that collide with each other, and with the renewals
			concurrently(3, func(i int) {
				if err := calls[[]string{"renew", "renew", "get"}[i]](h.t.Context(), h.client); err != nil {
					h.t.Error(err)
				}
			})
			time.Sleep(h.network.ttl / 8)
		}
		for i, held := range all {
			if cause := context.Cause(held.Context()); cause != nil {
				h.t.Errorf("lease %d ended with %q, want it kept", i, cause)
			}
		}
	})
}
