package cluster

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// wantBlockedUntil waits for a resource, which must be granted within a few seconds after the given time.
func (c *testCluster) wantBlockedUntil(n *Node, resource string, deadline time.Time) {
	c.Helper()
	if _, err := n.Acquire(c.context(), acquire(resource, "next", time.Minute)); !errors.Is(err, lease.ErrLeaseHeld) {
		c.Fatalf("Acquire(%s) after the restore: %v, want lease-held", resource, err)
	}
	_, err := n.Acquire(c.context(), patient(resource, "next", time.Minute))
	if late := time.Since(deadline); err != nil || late < 0 || late > 5*time.Second {
		c.Errorf("%s was granted %v after its deadline, with %v; want it soon after", resource, late, err)
	}
}

func TestRestoreBlocksResourcesUntilTheirDeadlines(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		n, began := c.follower(), time.Now()
		backup := c.backup(n, false)
		delayed := acquire("delayed", "h", 15*time.Second)
		delayed.LockDelay = 10 * time.Second // longer than a client's waiter stays unclaimed
		c.mustAcquire(n, "job", 8*time.Second)
		if _, err := n.Acquire(c.context(), delayed); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Restore(c.context(), bytes.NewReader(backup), lease.RestoreRequest{}); err != nil {
			t.Fatal(err)
		}
		c.wantBlockedUntil(n, "job", began.Add(8*time.Second))
		c.wantBlockedUntil(n, "delayed", began.Add(25*time.Second))
	})
}

func TestRebuildBlocksWhatRemainsOfTheBackupsLeases(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 1, nil)
		n, began := c.leader(), time.Now()
		held := []lease.Lease{c.mustAcquire(n, "job", 20*time.Second), c.mustAcquire(n, "over", 5*time.Second)}
		backup := c.backup(n, false)
		for _, l := range held { // a new cluster does not have them
			if err := n.Release(c.context(), lease.ReleaseRequest{Resource: l.Resource, Token: l.Token}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(10 * time.Second)
		blockErr := n.BlockLeasesOf(c.context(), bytes.NewReader(backup))
		if _, err := n.Restore(c.context(), bytes.NewReader(backup), lease.RestoreRequest{}); err != nil || blockErr != nil {
			t.Fatal(err, blockErr)
		}
		c.mustAcquire(n, "over", time.Minute)
		c.wantBlockedUntil(n, "job", began.Add(20*time.Second))
	})
}
