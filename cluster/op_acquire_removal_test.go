package cluster

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

func TestReleaseRightAfterARemovalSkipsThatNodesWaiter(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 4, nil)
		leader, removed := c.leader(), c.follower()
		held := c.mustAcquire(leader, "a", time.Minute)
		first, _ := c.join(removed, patient("a", "A", time.Minute))
		c.join(leader, patient("a", "B", time.Minute))
		if err := leader.RemoveNode(c.context(), removed.cfg.NodeID); err != nil {
			t.Fatal(err)
		}
		c.released(leader, held)
		if l, _, err := leader.GetLease(c.context(), "a", false); err != nil || l.Holder != "B" {
			t.Errorf("GetLease returned holder %q and %v, want B", l.Holder, err)
		}
		if o := <-first; !errors.Is(o.err, lease.ErrNoLeader) && !errors.Is(o.err, lease.ErrOutcomeUnknown) {
			t.Errorf("Acquire on the removed node returned %v, want an error with status 503", o.err)
		}
		c.ended(removed.cfg.NodeID, "was removed")
	})
}

func TestKeyedWaiterOfARemovedNodeKeepsItsPosition(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 4, nil)
		leader, removed := c.leader(), c.follower()
		c.mustAcquire(leader, "a", time.Minute)
		c.join(removed, patient("a", "plain", time.Minute))
		c.join(removed, withKey(patient("a", "keyed", time.Minute), "k"))
		c.join(leader, patient("a", "member's", time.Minute))
		if err := leader.RemoveNode(c.context(), removed.cfg.NodeID); err != nil {
			t.Fatal(err)
		}
		c.eventually("a waiter leaves", func() bool { return len(c.queue("a")) < 3 })
		if got, want := c.queue("a"), []string{"keyed", "member's"}; !slices.Equal(got, want) {
			t.Errorf("GetQueue returned %v, want %v", got, want)
		}
		c.ended(removed.cfg.NodeID, "was removed")
	})
}

// A leader can die between a removal and the sweep that follows it.
func TestWaiterOfAFormerMemberGetsNoGrace(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 1, nil)
		n := c.leader()
		c.mustAcquire(n, "a", time.Minute)
		waiter := fsm.Acquire{Request: lease.RequestID{1}, Resources: []string{"a"}, Holder: "A", TTL: 60_000, Wait: 60_000, Node: "n9"}
		if r, err := n.write(c.context(), waiter); err != nil || !r.Queued {
			t.Fatalf("write returned %+v and %v, want a queued request", r, err)
		}
		queued := time.Now()
		c.eventually("the waiter leaves", func() bool { return len(c.queue("a")) == 0 })
		if took := time.Since(queued); took > 2*keepaliveInterval {
			t.Errorf("the waiter left after %v, want at most %v", took, 2*keepaliveInterval)
		}
	})
}

func TestWaiterThatTheLeaderDropsIsToldToRetry(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		leader, cutOff := c.leader(), c.follower()
		c.mustAcquire(leader, "a", time.Minute)
		done, _ := c.join(cutOff, patient("a", "A", time.Minute))
		c.process(cutOff.cfg.NodeID).pause()
		c.eventually("the waiter leaves", func() bool { return leader.machine.Info().Waiters == 0 })
		c.process(cutOff.cfg.NodeID).resume()
		if o := <-done; !errors.Is(o.err, lease.ErrNoLeader) || applied(o.err) != lease.AppliedNo {
			t.Errorf("Acquire returned %v, want no-leader with applied: no", o.err)
		}
	})
}
