package cluster

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

// rebuildAlone starts a paused cluster of one at a stopped member's address, with an empty directory.
func (c *testCluster) rebuildAlone(name, replaces string) (resume func()) {
	var resumed atomic.Bool
	config := c.config(name)
	config.DataDir, config.InitialCluster = c.TempDir(), name+"="+config.ClusterAdvertise
	config.Replaces, config.Paused = []string{replaces}, func() bool { return !resumed.Load() }
	c.start(name)
	c.waitReady(name)
	return func() { resumed.Store(true) }
}

func TestRebuiltClusterTellsTheLostNodesToExit(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		old := c.leader().ClusterID()
		for _, name := range c.names {
			c.kill(name)
		}
		resume := c.rebuildAlone("n3", old)
		c.kill("n3")
		c.config("n3").Replaces = nil // the directory keeps it
		replaced := c.awaitLine("n3", "this cluster now replaces")
		rebuilt := c.start("n3")
		resume()
		replaced()
		c.mustAcquire(rebuilt, "r", time.Hour)
		c.start("n1")
		c.start("n2")
		c.ended("n1", "was removed from the cluster")
		c.ended("n2", "was removed from the cluster")
		c.mustAcquire(rebuilt, "another", time.Hour)
	})
}

func TestLostNodesExitEvenIfTheyHaveElectedALeader(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		old := c.leader().ClusterID()
		for _, name := range c.names {
			c.kill(name)
		}
		c.rebuildAlone("n3", old)()
		time.Sleep(time.Minute)
		c.net.isolate("n3", "n1", "n2")
		c.start("n1")
		c.start("n2")
		c.waitReady("n1", "n2")
		c.net.healAll()
		c.ended("n1", "was removed from the cluster")
		c.ended("n2", "was removed from the cluster")
		c.mustAcquire(c.node("n3"), "r", time.Hour)
	})
}

func TestRehearsalAtAMembersAddressDoesNotStopTheCluster(t *testing.T) {
	testRehearsal(t, func(connect, resume func()) {
		connect()
		time.Sleep(2 * time.Second)
		resume()
	})
}

func TestRehearsalThatIsResumedBeforeItIsReachableDoesNotStopTheCluster(t *testing.T) {
	testRehearsal(t, func(connect, resume func()) {
		resume()
		time.Sleep(time.Minute)
		connect()
	})
}

// testRehearsal rebuilds a running cluster at the address of its stopped member, where the others cannot reach it yet.
func testRehearsal(t *testing.T, steps func(connect, resume func())) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		leader, name := c.leader(), c.follower().cfg.NodeID
		c.kill(name)
		c.net.isolate(name, c.others(name)...) // as a rebuild forms its cluster elsewhere
		steps(c.net.healAll, c.rebuildAlone(name, leader.ClusterID()))
		time.Sleep(time.Minute)
		for _, other := range c.others(name) { // a node without a leader calls every member
			c.kill(other)
			c.start(other)
			c.waitReady(c.others(name)...)
		}
		c.mustAcquire(c.node(c.others(name)[0]), "r", time.Hour)
		_, err := c.node(name).Acquire(c.context(), acquire("r", "h", time.Hour))
		if !errors.Is(err, lease.ErrNoLeader) || !strings.Contains(err.Error(), "split brain") {
			t.Errorf("Acquire in the rehearsal: %v, want a refusal because of split brain", err)
		}
		c.kill(name)
	})
}
