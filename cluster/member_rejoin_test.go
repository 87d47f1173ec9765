package cluster

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/task"
)

// startJoinable starts nodes with both InitialCluster and Join. Like a load balancer, Join reaches only ready nodes.
func startJoinable(t *testing.T, n int, change func(*Config)) *testCluster {
	var started atomic.Pointer[testCluster]
	join := func(ctx context.Context, j Joiner) (string, error) {
		if c := started.Load(); c != nil {
			c.mu.Lock()
			var ready *Node
			for _, n := range c.nodes {
				if n.Ready() == nil {
					ready = n
				}
			}
			c.mu.Unlock()
			if ready != nil {
				return ready.AddMember(ctx, j)
			}
		}
		return "", errors.New("no node is ready")
	}
	c := openCluster(t, n, func(_ int, config *Config) {
		config.Join = join
		if change != nil {
			change(config)
		}
	})
	started.Store(c)
	c.waitReady(c.names...)
	return c
}

// loseDisk stops a node and empties its data directory. It returns the log of its next runs.
func (c *testCluster) loseDisk(name string) *nodetest.Log {
	c.kill(name)
	if err := os.RemoveAll(c.config(name).DataDir); err != nil {
		c.Fatal(err)
	}
	return c.freshLog(name)
}

func (c *testCluster) freshLog(name string) *nodetest.Log {
	log := new(nodetest.Log)
	c.config(name).Logger = hclog.New(&hclog.LoggerOptions{Output: log})
	return log
}

// mustRemove removes a node's current instance. It retries, because a busy machine can delay the quorum check.
// It checks the members, because a removal that is applied can still have an unknown outcome.
func (c *testCluster) mustRemove(name string) {
	old, _ := c.leader().members().Find(name)
	c.eventually(name+" is removed", func() bool {
		leader := c.leader()
		return !leader.members().Has(old.ServerID()) || leader.RemoveNode(c.context(), name) == nil
	})
}

func TestWipedNodeJoinsOnlyAfterRemoval(t *testing.T) {
	simulateInParallel(t, testWipedNodeJoinsOnlyAfterRemoval)
}
func testWipedNodeJoinsOnlyAfterRemoval(t *testing.T) {
	c := startJoinable(t, 3, nil)
	name := c.follower().cfg.NodeID
	old := c.node(name).serverID
	log := c.loseDisk(name)
	n := c.start(name)
	log.Wait(t, "highwater node remove "+name)
	if n.raft.Load() != nil || n.serverID == old || n.Err() != nil {
		t.Fatalf("%s (was %s) is not waiting: %v", n.serverID, old, n.Err())
	}
	c.mustRemove(name)
	c.waitReady(name)
	c.votes(name)
}

func TestRemovedNodeRejoinsOnRestart(t *testing.T) {
	simulateInParallel(t, testRemovedNodeRejoinsOnRestart)
}
func testRemovedNodeRejoinsOnRestart(t *testing.T) {
	c := startJoinable(t, 3, nil)
	name := c.follower().cfg.NodeID
	for range 2 { // a node that has rejoined can be removed again
		n := c.node(name)
		c.mustRemove(name)
		c.eventually(name+" stops", n.RejoinsOnRestart)
		c.kill(name)
		c.start(name)
		c.waitReady(name)
		c.votes(name)
	}
}

// Only a removal before the start is undone. This node is a member after its start, but never catches up.
func TestNodeRemovedWhileCatchingUpDoesNotRejoin(t *testing.T) {
	simulateInParallel(t, testNodeRemovedWhileCatchingUpDoesNotRejoin)
}

func testNodeRemovedWhileCatchingUpDoesNotRejoin(t *testing.T) {
	c := startJoinable(t, 3, func(config *Config) { steady(0, config); smallSegments(config) })
	leader, name := c.leader(), c.follower().cfg.NodeID
	c.kill(name)
	c.writeAndSnapshot(leader)
	n := c.start(name)
	n.store.Snapshots.Exclusive.Lock() // it refuses the snapshot that it needs
	defer n.store.Snapshots.Exclusive.Unlock()
	c.eventually("the leader responds to a probe", n.freshness.confirmed)
	c.mustRemove(name)
	c.eventually(name+" stops or rejoins", func() bool { return n.Err() != nil || leader.members().Has(n.serverID) })
	if !n.RejoinsOnRestart() {
		t.Fatalf("%s undid its removal; the members are %v", name, leader.members())
	}
}

// The node is cut off from its start until after its removal, so only its peers know which came first.
func TestNodeThatNeverReachedALeaderStaysRemoved(t *testing.T) {
	heavy(t)
	t.Parallel()
	for what, restarts := range map[string]int{"all peers run": 0, "one has restarted": 1, "all have restarted": 2} {
		runSimulated(t, what, func(t *testing.T) {
			c := startJoinable(t, 3, nil)
			name := c.follower().cfg.NodeID
			c.kill(name)
			c.net.isolate(name, c.others(name)...)
			n := c.start(name)
			c.mustRemove(name)
			for _, peer := range c.others(name)[:restarts] {
				c.kill(peer)
				c.start(peer)
				c.waitReady(c.others(name)...)
			}
			c.net.healAll()
			c.eventually(name+" stops or rejoins", func() bool { return n.Err() != nil || n.Ready() == nil })
			if !n.RejoinsOnRestart() || c.leader().members().Has(n.serverID) {
				t.Fatalf("%s undid its removal; the members are %v", name, c.leader().members())
			}
			c.kill(name)
			c.start(name)
			c.waitReady(name)
		})
	}
}

// One node's knowledge of a cluster survives its restart, and keeps all listed nodes from forming another.
func TestNoSecondClusterOnceOneWasSeen(t *testing.T) {
	simulateInParallel(t, testNoSecondClusterOnceOneWasSeen)
}
func testNoSecondClusterOnceOneWasSeen(t *testing.T) {
	c := startJoinable(t, 2, nil)
	log := c.loseDisk("n1")
	c.start("n1")
	log.Wait(t, "already exists")
	c.kill("n1")
	first, second := c.freshLog("n1"), c.loseDisk("n2")
	c.start("n1")
	c.start("n2")
	first.Wait(t, "waiting to join the cluster")
	second.Wait(t, "it is waiting to join an existing cluster")
	c.stopAll()
}

func TestListedNodeJoinsTheClusterAtJoin(t *testing.T) {
	simulateInParallel(t, testListedNodeJoinsTheClusterAtJoin)
}
func testListedNodeJoinsTheClusterAtJoin(t *testing.T) {
	c := startCluster(t, 1, nil)
	id := c.leader().Status().ClusterID
	config := c.prepareJoinThrough("n2", c.leader())
	config.InitialCluster = "n2=" + config.ClusterAdvertise
	config.Joined = func(context.Context) (string, error) { return id, nil }
	n := c.start("n2")
	c.waitReady("n2")
	if got := n.Status().ClusterID; got != id {
		t.Errorf("n2 is in cluster %s, want %s", got, id)
	}
}

// Nodes that kept running after a recovery could continue as the old cluster.
func TestNoRejoinAfterRecovery(t *testing.T) {
	mostlyWaits(t)
	c := startJoinable(t, 2, nil)
	c.stopAll()
	survivor := c.config("n1").withDefaults()
	if _, err := Recover(Recovery{DataDir: survivor.DataDir, NodeID: "n1", LogStore: survivor.LogStore}); err != nil {
		t.Fatal(err)
	}
	c.start("n1")
	c.start("n2")
	c.ended("n2", "was replaced by cluster")
}

func TestRejoinsAfterTheLeadersLastAppend(t *testing.T) {
	simulateInParallel(t, testRejoinsAfterTheLeadersLastAppend)
}
func testRejoinsAfterTheLeadersLastAppend(t *testing.T) {
	c := startCluster(t, 1, nil)
	asked := task.NewSignal()
	n := newNode(Config{Join: func(context.Context, Joiner) (string, error) {
		asked.Notify()
		return "", errors.New("unreachable")
	}})
	n.store, n.network, n.locator = c.leader().store, c.leader().network, c.leader().locator
	n.leader.view.Store(&leaderView{id: "n2.instance"})
	n.rejoin.allowed.Store(true)
	n.rejoin.request()
	defer n.goroutines.Wait()
	defer n.beginShutdown()
	n.spawn(n.rejoin.run)
	c.eventually("it asks to join", func() bool { return len(asked) > 0 })
}

// Without a leader, each request to join takes long to fail.
func TestEmptyNodeReportsTheSurvivorAsResponding(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startJoinable(t, 3, nil)
		c.loseDisk("n1")
		c.loseDisk("n2")
		c.eventually("n3 misses its leader", func() bool { return c.node("n3").Ready() != nil })
		c.config("n1").Join = c.node("n3").AddMember
		empty := c.start("n1")
		for range 10 {
			time.Sleep(peer.RecentContact)
			if s := empty.Status().Nodes[2]; !strings.Contains(s.Reason, "leader") {
				t.Fatalf("it says of %s: %q, want that node's own reason", s.ID, s.Reason)
			}
		}
		c.stopAll()
	})
}
