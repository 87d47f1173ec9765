package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/lease"
)

func TestGrantsNeedAMajorityThatIsNotPaused(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		held := c.mustAcquire(c.leader(), "held", time.Hour)
		var resumed atomic.Bool
		c.config("n2").Paused = func() bool { return !resumed.Load() }
		c.config("n3").Paused = func() bool { return true }
		c.restartAll()
		forgotten, next := c.node("n1"), lease.NextRequest{Name: "s", Count: 1}
		wantRefused := func(_ any, err error) {
			t.Helper()
			if applied(err) != lease.AppliedNo || !strings.Contains(err.Error(), "grants are paused") {
				t.Errorf("got %v, want a refusal because of the pause", err)
			}
		}
		var early sync.WaitGroup // this request waits for the first leader
		early.Go(func() {
			if _, err := forgotten.Next(c.context(), next); !errors.Is(err, lease.ErrNoLeader) {
				t.Errorf("Next during the election: %v, want no-leader", err)
			}
		})
		c.waitReady(c.names...)
		early.Wait()
		for _, leader := range []string{"n1", "n3"} {
			c.eventually(leader+" leads", func() bool { return forgotten.MoveLeader(c.context(), leader) == nil })
			wantRefused(forgotten.Next(c.context(), next))
			wantRefused(forgotten.Acquire(c.context(), acquire("r", "h", time.Minute)))
			wantRefused(forgotten.Batch(c.context(), lease.BatchRequest{Operations: []lease.Operation{{Next: &next}}}))
		}
		_, renewErr := forgotten.Renew(c.context(), lease.RenewRequest{Resource: "held", Token: held.Token})
		_, _, startErr := forgotten.StartSequence(c.context(), lease.StartRequest{Name: "s", Start: 7})
		if err := errors.Join(renewErr, startErr); err != nil {
			t.Fatal(err)
		}

		resumed.Store(true)
		c.eventually("the first value is issued, although the leader is paused", func() bool {
			got, err := forgotten.Next(c.context(), next)
			return err == nil && got.First == 7
		})
		c.kill("n2")
		time.Sleep(5 * time.Second)
		wantRefused(forgotten.Next(c.context(), next))
		c.start("n2")
	})
}

// startWithPause starts a cluster in which the named nodes are paused until resume is called.
func startWithPause(t *testing.T, nodes int, paused ...string) (c *testCluster, resume func()) {
	var resumed atomic.Bool
	return startCluster(t, nodes, func(_ int, c *Config) {
		c.Paused = func() bool { return slices.Contains(paused, c.NodeID) && !resumed.Load() }
	}), func() { resumed.Store(true) }
}

func TestRemovalMustNotLeaveGrantsToAPausedNode(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c, resume := startWithPause(t, 3, "n3")
		nodetest.WantError(t, c.node("n1").RemoveNode(c.context(), "n2"), "would stop all grants; paused: n3")
		c.mustAcquire(c.node("n1"), "r", time.Minute)
		resume()
		if err := c.node("n1").RemoveNode(c.context(), "n2"); err != nil {
			t.Errorf("RemoveNode after the pause: %v, want success", err)
		}
		c.kill("n2")
	})
}

func TestPauseAllowsRemovalsThatStopNoGrants(t *testing.T) {
	for _, paused := range [][]string{{"n3"}, {"n1", "n2", "n3"}} {
		runSimulated(t, strings.Join(paused, ","), func(t *testing.T) {
			c, _ := startWithPause(t, 3, paused...)
			if err := c.node("n1").RemoveNode(c.context(), "n3"); err != nil {
				t.Errorf("RemoveNode(n3): %v, want success", err)
			}
			c.kill("n3")
		})
	}
}

func TestPausedNodeGetsNoVoteThatWouldStopGrants(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := configureCluster(t, 2, nil)
		var resumed atomic.Bool
		c.config("n1").InitialCluster = "n1=" + c.config("n1").ClusterAdvertise
		joiner := c.config("n2")
		joiner.InitialCluster, joiner.Paused = "", func() bool { return !resumed.Load() }
		joiner.Join = func(ctx context.Context, j Joiner) (string, error) { return c.node("n1").AddMember(ctx, j) }
		c.startAll()
		c.waitReady(c.names...)
		time.Sleep(10 * time.Second)
		c.mustAcquire(c.node("n1"), "r", time.Minute)
		resumed.Store(true)
		c.eventually("n2 votes", func() bool { return len(c.node("n1").members().Voters()) == 2 })
	})
}

func TestJoinersDoNotLiftAPause(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := configureCluster(t, 3, nil)
		var resumed atomic.Bool
		survivor := c.config("n1")
		survivor.InitialCluster, survivor.Paused = "n1="+survivor.ClusterAdvertise, func() bool { return !resumed.Load() }
		for _, name := range []string{"n2", "n3"} {
			c.config(name).InitialCluster = ""
			c.config(name).Join = func(ctx context.Context, j Joiner) (string, error) { return c.node("n1").AddMember(ctx, j) }
		}
		c.startAll()
		c.waitReady(c.names...)
		time.Sleep(20 * time.Second)
		_, err := c.node("n1").Next(c.context(), lease.NextRequest{Name: "s", Count: 1})
		nodetest.WantError(t, err, "grants are paused on n1")
		resumed.Store(true)
		c.eventually("all nodes vote", func() bool { return len(c.node("n1").members().Voters()) == 3 })
	})
}
