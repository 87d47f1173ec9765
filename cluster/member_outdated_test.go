package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/version"
)

// A node that reports an old version checks nobody, and so behaves like that release.
func startOldCluster(t *testing.T, old string) *testCluster {
	return startCluster(t, 3, func(_ int, c *Config) { c.Version = old })
}

func (c *testCluster) restartAs(release string, names ...string) {
	for _, name := range names {
		c.kill(name)
		c.config(name).Version = release
		c.start(name)
	}
}

// awaitReason waits until one node lists another as unhealthy, with a version and a reason.
func (c *testCluster) awaitReason(viewer, of, release, reason string) {
	c.Helper()
	c.eventually(viewer+" says of "+of+": "+reason, func() bool {
		for _, m := range c.node(viewer).Status().Nodes {
			if m.ID == of {
				return !m.Healthy && m.Version == release && strings.Contains(m.OwnReason, reason)
			}
		}
		return false
	})
}

func TestNodeTakesNoPartWithOutdatedMembers(t *testing.T) {
	for old, named := range map[string]string{"v0.14.0": "v0.14.0", "f211aba": "f211aba", "": "an unknown version"} {
		runSimulated(t, named, func(t *testing.T) {
			c := startOldCluster(t, old)
			log := c.freshLog("n1")
			c.restartAs(version.Number, "n1")
			before := c.node("n1").store.LastEntry()
			reason := "n2 runs " + named + ", which is older than " + version.Oldest + "; " + version.UpgradeAdvice
			c.awaitReason("n1", "n2", old, reason)
			c.awaitReason("n2", "n1", version.Number, reason)
			if !strings.Contains(log.String(), reason) {
				t.Errorf("the log of n1 is %q, want %q in it", log, reason)
			}
			held := c.mustAcquire(c.leader(), "r", time.Hour)
			time.Sleep(10 * testRaftTimeout)
			if s, last := c.node("n1").Status(), c.node("n1").store.LastEntry(); s.Leader != "" || last != before {
				t.Errorf("n1 follows %q and has entry %v, want no leader and entry %v", s.Leader, last, before)
			}

			c.restartAs(old, "n1")
			c.waitReady(c.names...)
			c.released(c.node("n1"), held)
		})
	}
}

// Not parallel: it changes fsm.NewestLevel, as an upgrade does.
func TestOutdatedMemberKeepsTheFeatureLevel(t *testing.T) {
	defer func(level int) { fsm.NewestLevel = level }(fsm.NewestLevel)
	simulate(t, func(t *testing.T) {
		fsm.NewestLevel--
		c := startOldCluster(t, "v0.14.0")
		c.mustAcquire(c.leader(), "before", time.Hour)
		c.stopAll()
		fsm.NewestLevel++
		c.config("n1").Version, c.config("n2").Version = version.Number, version.Number
		for _, name := range c.names {
			c.start(name)
		}
		c.waitReady("n1", "n2")
		c.mustAcquire(c.leader(), "during", time.Hour)
		time.Sleep(time.Minute)
		if level := c.leader().Status().FeatureLevel; level != fsm.NewestLevel-1 {
			t.Errorf("the feature level is %d beside an outdated member, want %d", level, fsm.NewestLevel-1)
		}
		nodetest.WantError(t, c.node("n3").Ready(), errNoLeader.Error())

		c.restartAs(version.Oldest, "n3")
		c.waitReady(c.names...)
		c.eventually("the level rises", func() bool { return c.leader().Status().FeatureLevel == fsm.NewestLevel })
	})
}

func TestEmptyNodeFormsNoClusterWithOutdatedOnes(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := configureCluster(t, 3, func(_ int, c *Config) { c.Version = "v0.14.0" })
		c.config("n1").Version = version.Number
		c.startAll()
		c.awaitReason("n1", "n3", "v0.14.0", version.UpgradeAdvice)
		time.Sleep(time.Minute)
		for _, n := range c.running() {
			if id := n.ClusterID(); id != "" {
				t.Errorf("%s has formed cluster %s, want it to wait", n.cfg.NodeID, id)
			}
		}
		c.restartAs(version.Oldest, "n2", "n3")
		c.waitReady(c.names...)
	})
}
