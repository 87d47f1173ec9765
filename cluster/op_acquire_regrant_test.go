package cluster

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/lease"
)

// The first attempt is granted, but its response is lost. The lease passes to another holder before the retry.
func TestRetryAfterAnEndedGrantReportsAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	r := acquire("r", "first", time.Minute)
	for name, send := range map[string]func(*testCluster, *Node) error{
		"acquire": func(c *testCluster, n *Node) error { _, err := n.Acquire(c.context(), r); return err },
		"wait": func(c *testCluster, n *Node) error {
			r := r
			r.Wait = time.Second
			_, err := n.Acquire(c.context(), r)
			return err
		},
	} {
		runSimulated(t, name, func(t *testing.T) {
			var once atomic.Pointer[func()]
			c := startCluster(t, 3, func(_ int, c *Config) {
				c.hooks.committed = func(*flight) {
					if f := once.Swap(nil); f != nil {
						(*f)()
					}
				}
			})
			time.Sleep(3 * time.Second) // until the leader proposes nothing of its own
			l, f := c.leader(), c.follower()
			replaced := make(chan error, 1)
			once.Store(new(func() {
				c.net.cut(l.cfg.NodeID, f.cfg.NodeID)
				f.forwardClient.connect(f.leader.current()).close()
				go func() {
					defer c.net.healAll()
					_, _, err := l.Revoke(c.context(), lease.RevokeRequest{Resource: "r"})
					if err == nil {
						_, err = l.Acquire(c.context(), acquire("r", "second", time.Minute))
					}
					replaced <- err
				}()
			}))
			if err := send(c, f); applied(err) != lease.AppliedUnknown {
				t.Errorf("the request was granted, and reports %v", err)
			}
			if err := <-replaced; err != nil {
				t.Fatal(err)
			}
		})
	}
}

// The first attempt queues, loses its response and times out. The retry queues again, and is granted.
func TestWaitWhoseRetryWasGrantedReportsAnUnknownOutcome(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		var onQueued atomic.Pointer[func()]
		var leader atomic.Pointer[Node]
		c := startCluster(t, 3, func(_ int, c *Config) {
			c.hooks.committed = func(*flight) {
				if l := leader.Load(); l != nil && l.machine.Info().Waiters == 1 {
					if f := onQueued.Swap(nil); f != nil {
						(*f)()
					}
				}
			}
		})
		l, f := c.leader(), c.follower()
		held := c.mustAcquire(l, "r", time.Hour)
		leader.Store(l)
		lost, waited, released := make(chan struct{}), make(chan error, 1), make(chan error, 1)
		onQueued.Store(new(func() {
			c.sim.link(f.cfg.NodeID, l.cfg.NodeID, func(link *memnet.Link) { link.Reject = true })
			f.forwardClient.connect(f.leader.current()).close()
			close(lost)
		}))
		go func() {
			_, err := f.Acquire(c.context(), patient("r", "waiter", time.Second))
			waited <- err
		}()
		<-lost
		c.eventually("the follower sees the wait time out", func() bool {
			info := l.machine.Info()
			return info.Waiters == 0 && f.machine.Info().Index == info.Index
		})
		onQueued.Store(new(func() {
			go func() { released <- l.Release(c.context(), lease.ReleaseRequest{Resource: "r", Token: held.Token}) }()
		}))
		c.net.healAll()
		err := <-waited
		if err := <-released; err != nil {
			t.Fatal(err)
		}
		if grant, _, _ := l.GetToken(c.context(), held.Token+1, false); grant.Holder != "waiter" {
			t.Fatalf("the retry was not granted: %+v", grant)
		}
		if applied(err) != lease.AppliedUnknown {
			t.Errorf("the request was granted, and reports %v", err)
		}
	})
}
