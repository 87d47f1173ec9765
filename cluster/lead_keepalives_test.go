package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// A waiter's node is alive, but its keepalives are lost. The sweep finds the waiter just as it is granted.
func TestSweepNeverEndsAGrant(t *testing.T) { simulateInParallel(t, testSweepNeverEndsAGrant) }
func testSweepNeverEndsAGrant(t *testing.T) {
	var beforeEntry atomic.Pointer[func()]
	c := startCluster(t, 1, func(_ int, c *Config) {
		c.hooks.stamped = func(commands int) {
			if f := beforeEntry.Load(); commands > 0 && f != nil && beforeEntry.CompareAndSwap(f, nil) {
				(*f)()
			}
		}
	})
	n := c.leader()
	p := n.proposer.Load()
	held := c.mustAcquire(n, "r", time.Minute)
	waiter := fsm.Acquire{Resources: []string{"r"}, Holder: "w", TTL: 60_000, Wait: 60_000, Request: lease.RequestID{1}}
	if result, _ := p.command(waiter); !result.Queued {
		t.Fatalf("not queued: %+v", result)
	}
	beforeEntry.Store(new(func() {
		c.eventually("the sweep", func() bool { return p.keepalives.dead.Load() != nil })
	}))
	if err := n.Release(c.context(), lease.ReleaseRequest{Resource: "r", Token: held.Token}); err != nil {
		t.Fatal(err)
	}
	if got, _, err := n.GetLease(c.context(), "r", false); err != nil || got.Holder != "w" {
		t.Errorf("the waiter's lease is %+v, %v", got, err)
	}
}

// The first waiter blocks the second, and neither gets keepalives. The second must not be granted and then abandoned.
func TestSweepGrantsNoWaiterThatItRemoves(t *testing.T) {
	simulateInParallel(t, testSweepGrantsNoWaiterThatItRemoves)
}
func testSweepGrantsNoWaiterThatItRemoves(t *testing.T) {
	c := startCluster(t, 1, nil)
	n := c.leader()
	p := n.proposer.Load()
	held := c.mustAcquire(n, "a", time.Minute)
	dead := map[lease.RequestID]bool{}
	for i, resources := range [][]string{{"a", "b"}, {"b"}} {
		id := lease.RequestID{byte(i + 1)}
		dead[id] = true
		result, _ := p.command(fsm.Acquire{Resources: resources, Holder: "w", TTL: 60_000, Wait: 60_000, Request: id})
		if !result.Queued {
			t.Fatalf("not queued: %+v", result)
		}
	}
	p.keepalives.dead.Store(&dead)
	c.eventually("the queues are empty", func() bool { return n.machine.Info().Waiters == 0 })
	if last := n.machine.Info().LastToken; last != held.Token {
		t.Errorf("token %d was granted", last)
	}
}
