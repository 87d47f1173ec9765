package cluster

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestRetryWithoutWaitCancels(t *testing.T) { simulateInParallel(t, testRetryWithoutWaitCancels) }
func testRetryWithoutWaitCancels(t *testing.T) {
	c := startCluster(t, 3, nil)
	held := c.mustAcquire(c.leader(), "a", time.Hour)
	c.join(c.node("n1"), withKey(patient("a", "cancelled", time.Hour), "k1"))
	c.join(c.node("n1"), withKey(patient("a", "raced", time.Hour), "k2"))

	// The cancellation, then a delayed attempt that must not queue again.
	for _, wait := range []time.Duration{0, time.Hour} {
		_, err := c.node("n2").Acquire(c.context(), withKey(patient("a", "cancelled", wait), "k1"))
		if q := c.queue("a"); !errors.Is(err, lease.ErrLeaseHeld) || !slices.Equal(q, []string{"raced"}) {
			t.Fatalf("wait %v: error %v, queue %v", wait, err, q)
		}
	}

	c.released(c.leader(), held)
	raced, err := c.node("n2").Acquire(c.context(), withKey(patient("a", "raced", 0), "k2"))
	if err != nil || raced.Token != held.Token+1 {
		t.Fatalf("cancelling after the grant returned %+v, %v", raced, err)
	}
}

// disconnectedAfter is a context whose cancellation is noticed only once a condition holds.
type disconnectedAfter struct {
	context.Context
	condition func() bool
}

func (d disconnectedAfter) Err() error {
	if d.condition() {
		return context.Canceled
	}
	return d.Context.Err()
}

// A node that was frozen proposes an attempt whose client has since received the grant from another node.
func TestDelayedAttemptKeepsDeliveredGrant(t *testing.T) {
	simulateInParallel(t, testDelayedAttemptKeepsDeliveredGrant)
}
func testDelayedAttemptKeepsDeliveredGrant(t *testing.T) {
	c := startCluster(t, 1, nil)
	n := c.leader()
	held := c.mustAcquire(n, "a", time.Hour)
	r := withKey(patient("a", "w", time.Hour), "k")
	done, _ := c.join(n, r)
	c.released(n, held)
	delivered := c.granted(done)

	before := n.machine.Info().Index
	ctx := disconnectedAfter{c.context(), func() bool { return n.machine.Info().Index > before }}
	if _, err := n.Acquire(ctx, r); !errors.Is(err, context.Canceled) {
		t.Fatalf("delayed attempt: %v", err)
	}
	c.eventually("the attempt is cleaned up", func() bool { return len(n.waits.ids()) == 0 })
	if got, _, err := n.GetLease(c.context(), "a", false); err != nil || got.Token != delivered.Token {
		t.Errorf("lease is %+v, %v; want token %d", got, err, delivered.Token)
	}
}

func TestIsolatedNodeSendsWaitElsewhere(t *testing.T) {
	t.Parallel()
	for role, pick := range map[string]func(*testCluster) *Node{
		"leader": (*testCluster).leader, "follower": (*testCluster).follower,
	} {
		runSimulated(t, role, func(t *testing.T) {
			c := startCluster(t, 3, nil)
			held := c.mustAcquire(c.leader(), "a", time.Hour)
			away := pick(c)
			others := c.others(away.cfg.NodeID)
			r := withKey(patient("a", "w", time.Hour), "k")
			done, _ := c.join(away, r)
			c.net.isolate(away.cfg.NodeID, others...)
			defer c.net.healAll()
			c.released(c.node(others[0]), held)
			if o := <-done; !errors.Is(o.err, lease.ErrOutcomeUnknown) {
				t.Fatalf("wait on the isolated node: %+v", o)
			}
			if got, err := c.node(others[0]).Acquire(c.context(), r); err != nil || got.Token != held.Token+1 {
				t.Errorf("retry: %+v, %v", got, err)
			}
		})
	}
}

// A follower that has resent a wait looks for a duplicate in its own state. If that is wrong, it abandons the grant.
func TestDivergedFollowerDeliversNoAbandonedGrant(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		l, f := c.leader(), c.follower()
		held := c.mustAcquire(l, "a", time.Hour)
		c.net.drop(l.cfg.NodeID, f.cfg.NodeID)
		waited := make(chan error, 1)
		go func() {
			_, err := f.Acquire(c.context(), patient("a", "w", time.Hour))
			waited <- err
		}()
		c.eventually("it waits", func() bool { return l.machine.Info().Waiters == 1 })
		queuedAt := l.machine.Info().Index
		c.net.sever(l.cfg.NodeID, f.cfg.NodeID)
		c.net.heal(l.cfg.NodeID, f.cfg.NodeID)
		c.eventually("it is sent again", func() bool { return f.machine.Info().Index > queuedAt })
		corruptState(f, 1)
		c.released(l, held)

		err := <-waited
		if _, _, gone := l.GetLease(c.context(), "a", false); gone != nil && applied(err) != lease.AppliedUnknown {
			t.Errorf("the wait returned %v, but the leader says: %v", err, gone)
		}
		c.kill(f.cfg.NodeID)
	})
}
