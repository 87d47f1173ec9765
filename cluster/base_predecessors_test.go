package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// rebuildAlone starts a cluster of one at a stopped member's address, with an empty directory.
func (c *testCluster) rebuildAlone(name string, replaces ...string) *Node {
	config := c.config(name)
	config.DataDir, config.InitialCluster, config.Replaces = c.TempDir(), name+"="+config.ClusterAdvertise, replaces
	n := c.start(name)
	c.waitReady(name)
	return n
}

// wantReplaced waits for old nodes to name their successor, and to advise keeping their data.
func (c *testCluster) wantReplaced(by *Node, old ...*Node) {
	c.Helper()
	for len(old) > 0 {
		first := -1 // a leader's heartbeats keep its followers from calling, until it is closed
		c.eventually("an old node exits", func() bool {
			first = slices.IndexFunc(old, func(n *Node) bool { return n.Err() != nil })
			return first >= 0
		})
		n := old[first]
		old = slices.Delete(old, first, first+1)
		c.ended(n.cfg.NodeID, "was replaced by cluster "+by.ClusterID())
		if got := hint.Of(n.Err()); !strings.HasPrefix(got, "keep this node's data") || strings.Contains(got, "empty") {
			c.Errorf("%s advises %q, want it to keep its data", n.cfg.NodeID, got)
		}
	}
}

func TestRebuiltClusterStopsASiteThatWasOnlyCutOff(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		old := c.leader().ClusterID()
		c.kill("n3")
		c.net.isolate("n3", "n1", "n2")
		rebuilt := c.rebuildAlone("n3", old)
		time.Sleep(time.Minute)
		n1, n2 := c.node("n1"), c.node("n2")
		c.net.healAll()
		c.wantReplaced(rebuilt, n1, n2)
		c.mustAcquire(rebuilt, "r", time.Hour)
	})
}

func TestNodeThatJoinedARebuiltClusterStopsTheLostNodes(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		old := c.leader().ClusterID()
		for _, name := range c.names {
			c.kill(name)
		}
		first := c.prepareJoinThrough("n4", nil)
		first.Join, first.InitialCluster, first.Replaces = nil, "n4="+first.ClusterAdvertise, []string{old}
		rebuilt := c.start("n4")
		c.waitReady("n4")
		config := c.config("n3")
		config.DataDir, config.InitialCluster, config.Replaces = c.TempDir(), "", []string{old}
		config.Join = rebuilt.AddMember
		c.start("n3")
		c.waitReady("n3")
		c.wantReplaced(rebuilt, c.start("n1"), c.start("n2"))
		c.mustAcquire(c.node("n3"), "r", time.Hour)
	})
}

func TestRehearsalsDirectoryStopsNobodyWithoutTheSetting(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		production, name := c.leader().ClusterID(), c.follower().cfg.NodeID
		c.kill(name)
		c.net.isolate(name, c.others(name)...)
		c.mustAcquire(c.rebuildAlone(name, production), "rehearsed", time.Hour)
		time.Sleep(time.Minute)
		c.kill(name)
		for _, other := range c.others(name) {
			c.kill(other)
			c.start(other)
			c.waitReady(c.others(name)...)
		}

		c.config(name).Replaces = nil
		c.start(name)
		c.net.healAll()
		time.Sleep(time.Minute)
		c.mustAcquire(c.node(c.others(name)[0]), "r", time.Hour)
		_, err := c.node(name).Acquire(c.context(), acquire("r", "h", time.Hour))
		if !errors.Is(err, lease.ErrNoLeader) || !strings.Contains(err.Error(), "split brain") {
			t.Errorf("Acquire in the rehearsal: %v, want a refusal because of split brain", err)
		}
		c.kill(name)
	})
}

func TestStoredNoteOfPredecessorsKeepsStoppingThem(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		old := c.leader().ClusterID()
		for _, name := range c.names {
			c.kill(name)
		}
		if err := c.rebuildAlone("n3").store.SaveNote(storage.Note("HighwaterPredecessors"), []string{old}); err != nil {
			t.Fatal(err)
		}
		c.kill("n3")
		c.wantReplaced(c.start("n3"), c.start("n1"), c.start("n2"))
	})
}

func TestNodeRefusesToReplaceItsOwnCluster(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 1, nil)
		c.config("n1").Replaces = []string{c.leader().ClusterID()}
		c.kill("n1")
		if _, err := c.open("n1"); err == nil || !strings.Contains(err.Error(), "--replaces: names") {
			t.Errorf("Open: %v, want a refusal that names --replaces", err)
		}
	})
}
