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

func newHistory(t *testing.T, front frontEnd, seed uint64) *history {
	ttl := []time.Duration{15 * time.Second, shortTTL}[seed%2]
	n := newSimulatedNetwork(front, ttl, seed)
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

// eachHistory runs a test with a new client, and with clients that have lived through faults.
func eachHistory(t *testing.T, test func(*history)) {
	for name, front := range map[string]frontEnd{
		"list": {list: true}, "name": {}, "balancer": {balancers: 1}, "balancer with three addresses": {balancers: 3},
	} {
		bubble(t, name+"/new client", func(t *testing.T) { test(newHistory(t, front, 0)) })
		for seed := range cmp.Or(*historySeeds, testkit.ByTier[uint64](1, 3, 8)) {
			bubble(t, fmt.Sprint(name, "/seed ", seed), func(t *testing.T) {
				h := newHistory(t, front, seed)
				h.live(1 + h.random.IntN(4))
				test(h)
			})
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
