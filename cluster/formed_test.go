package cluster

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/hint"
)

// loseAllDisks stops every node and empties its data directory. The named nodes know that the cluster has existed.
func (c *testCluster) loseAllDisks(t *testing.T, formed ...string) {
	for _, name := range c.names {
		c.kill(name)
		c.config(name).DataDir = t.TempDir()
	}
	for _, name := range formed {
		c.config(name).Formed = true
	}
}

func (c *testCluster) wantNoCluster() {
	c.Helper()
	time.Sleep(time.Minute)
	for _, n := range c.running() {
		if id := n.ClusterID(); id != "" || n.Err() != nil {
			c.Fatalf("%s has the cluster %q and the error %v, want it to wait", n.cfg.NodeID, id, n.Err())
		}
	}
}

func TestEmptyNodesFormNoSecondCluster(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		nodes  int
		formed []string
	}{{1, []string{"n1"}}, {3, []string{"n1", "n2", "n3"}}, {3, []string{"n2"}}} {
		runSimulated(t, fmt.Sprint(k.formed, " of ", k.nodes), func(t *testing.T) {
			c := startCluster(t, k.nodes, nil)
			c.mustAcquire(c.leader(), "held", time.Hour)
			c.loseAllDisks(t, k.formed...)
			c.startAll()
			c.wantNoCluster()
			err := c.node(k.formed[0]).Ready()
			if err == nil || !strings.Contains(err.Error(), "--formed") || !strings.Contains(hint.Of(err), "see Nodes are empty") {
				t.Errorf("Ready() = %v with the hint %q, want the setting and the runbook", err, hint.Of(err))
			}
		})
	}
}

func TestEmptyNodesFormAClusterOnlyWhilePaused(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T) (*testCluster, *atomic.Bool) {
		c, resumed := startCluster(t, 3, nil), new(atomic.Bool)
		c.loseAllDisks(t, c.names...)
		for _, name := range c.names {
			c.config(name).Paused = func() bool { return !resumed.Load() }
		}
		c.start("n1")
		c.start("n2")
		time.Sleep(5 * time.Second)
		return c, resumed
	}
	runSimulated(t, "paused", func(t *testing.T) {
		c, _ := start(t)
		c.start("n3")
		c.waitReady(c.names...)
		if err := c.leader().CheckPause(); err == nil {
			t.Error("the new cluster is not paused")
		}
	})
	runSimulated(t, "resumed before the last node starts", func(t *testing.T) {
		c, resumed := start(t)
		resumed.Store(true)
		c.start("n3")
		c.wantNoCluster()
	})
}

func TestFormedNodesWithDataServe(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		for _, name := range c.names {
			c.config(name).Formed = true
		}
		c.restartAll()
		c.waitReady(c.names...)
		c.mustAcquire(c.leader(), "r", time.Minute)
	})
}
