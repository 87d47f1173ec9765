package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// wantTakenUntil waits for a resource, which must be granted within a few seconds after the given time.
func (c *testCluster) wantTakenUntil(n *Node, resource string, deadline time.Time) {
	c.Helper()
	_, err := n.Acquire(c.context(), patient(resource, "next", time.Minute))
	if late := time.Since(deadline); err != nil || late < 0 || late > 5*time.Second {
		c.Errorf("%s was granted %v after its deadline, with %v; want it soon after", resource, late, err)
	}
}

func TestRestoreLetsLeasesRunOut(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		n, began := c.follower(), time.Now()
		backup := c.backup(n, false)
		job, day := c.mustAcquire(n, "job", 8*time.Second), c.mustAcquire(n, "day", lease.MaxTTL)
		done, err := n.Restore(c.context(), bytes.NewReader(backup), lease.RestoreRequest{})
		if err != nil || done.Ended != 2 || done.BlockedFor < 23*time.Hour {
			t.Fatalf("Restore = %+v, %v; want two leases, of which one lasts a day", done, err)
		}
		if info, _, err := n.GetToken(c.context(), job.Token, false); err != nil || info.State != lease.StateCurrent || !info.Restored {
			t.Errorf("GetToken = %+v, %v; want a current, restored token", info, err)
		}
		c.released(n, day)
		c.mustAcquire(n, "day", time.Minute)
		c.wantTakenUntil(n, "job", began.Add(8*time.Second))
	})
}

func TestRestoreHasAllItsEffectsIfTheLeaderDies(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		const leases, floor = 2048, 1_000_000_000
		died := make(chan struct{})
		var dying atomic.Bool
		c := startCluster(t, 3, func(_ int, config *Config) {
			config.hooks.committed = func(f *flight) {
				if f.barrier && dying.CompareAndSwap(true, false) { // of all these entries, only a restore pauses grants
					close(died)
					time.Sleep(time.Minute)
				}
			}
		})
		leader, n := c.leader(), c.follower()
		backup := c.backup(n, false)
		for i := 0; i < leases; {
			var batch lease.BatchRequest
			for ; i < leases && len(batch.Operations) < lease.MaxOperations; i++ {
				batch.Operations = append(batch.Operations, lease.Operation{Acquire: new(acquire(fmt.Sprintf("%0400d", i), "h", time.Hour))})
			}
			if _, err := leader.Batch(c.context(), batch); err != nil {
				t.Fatal(err)
			}
		}
		dying.Store(true)
		restored := make(chan error, 1)
		go func() {
			_, err := n.Restore(c.context(), bytes.NewReader(backup), lease.RestoreRequest{AtLeast: floor})
			restored <- err
		}()
		<-died
		c.kill(leader.cfg.NodeID)
		if err := <-restored; err != nil && !errors.Is(err, lease.ErrOutcomeUnknown) {
			t.Fatalf("Restore: %v, want success or an unknown outcome", err)
		}
		if next := c.mustAcquire(c.leader(), "next", time.Minute); next.Token <= floor {
			t.Errorf("the next token is %d, want one above %d", next.Token, floor)
		}
		if got := c.leader().machine.Info().Leases; got != leases+1 {
			t.Errorf("%d resources are held, want %d", got, leases+1)
		}
	})
}

func TestRebuildKeepsTheBackupsLeases(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		old := startCluster(t, 1, nil)
		began := time.Now()
		reserved := old.mustAcquire(old.leader(), "reserved", 150*time.Second)
		old.mustAcquire(old.leader(), "finished", 90*time.Second)
		old.mustAcquire(old.leader(), "short", 20*time.Second)
		backup := old.backup(old.leader(), false)
		old.stopAll()
		time.Sleep(100 * time.Second)

		c := startCluster(t, 1, nil)
		n, rebuilt := c.leader(), time.Now()
		done, err := n.Rebuild(c.context(), bytes.NewReader(backup), lease.RestoreRequest{OtherCluster: true})
		if err != nil || done.Ended != 2 {
			t.Fatalf("Rebuild = %+v, %v; want two leases", done, err)
		}
		if l, _, err := n.GetLease(c.context(), "reserved", false); err != nil || l.Token != reserved.Token || !l.Restored {
			t.Errorf("GetLease = %+v, %v; want the restored lease of token %d", l, err, reserved.Token)
		}
		c.mustAcquire(n, "finished", time.Minute)
		c.wantTakenUntil(n, "short", rebuilt.Add(20*time.Second))
		c.wantTakenUntil(n, "reserved", began.Add(150*time.Second))
	})
}

// Not parallel: it changes fsm.NewestLevel, as an upgrade does.
func TestRestoreWaitsForTheFeatureLevel(t *testing.T) {
	newest := fsm.NewestLevel
	defer func() { fsm.NewestLevel = newest }()
	simulate(t, func(t *testing.T) {
		fsm.NewestLevel = fsm.LevelRestored - 1
		c := startCluster(t, 3, nil)
		held := c.mustAcquire(c.leader(), "job", time.Hour)
		backup := c.backup(c.leader(), false)
		c.stopAll()
		fsm.NewestLevel = newest
		for _, name := range []string{"n1", "n2"} {
			c.config(name).Paused = func() bool { return true }
			c.start(name)
		}
		c.waitReady("n1", "n2")

		const refusal = "requires feature level 5, but the cluster is at 4: n3 does not respond"
		n := c.follower()
		_, err := n.Restore(c.context(), bytes.NewReader(backup), lease.RestoreRequest{})
		nodetest.WantError(t, err, refusal)
		_, err = n.FinishRecovery(c.context(), lease.FloorRequest{AtLeast: held.Token})
		nodetest.WantError(t, err, refusal)

		c.mustRemove("n3")
		c.eventually("the level rises", func() bool { return c.leader().Status().FeatureLevel == newest })
		if _, err := n.FinishRecovery(c.context(), lease.FloorRequest{AtLeast: held.Token}); err != nil {
			t.Errorf("FinishRecovery once the level has risen: %v", err)
		}
	})
}
