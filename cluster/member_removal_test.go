package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/cluster/internal/peer"
)

// A node with a stalled disk responds to polls, but acknowledges no entry.
func TestRemovalNeedsAHealthyQuorum(t *testing.T) {
	simulateInParallel(t, testRemovalNeedsAHealthyQuorum)
}
func testRemovalNeedsAHealthyQuorum(t *testing.T) {
	c, gates := gated(t, 3)
	leader := c.leader()
	others := c.others(leader.cfg.NodeID)
	stalled, healthy := others[0], others[1]
	thaw := gates[stalled].freeze()
	defer thaw()
	c.mustAcquire(leader, "a", time.Hour)
	c.eventually("the disk is stalled", c.node(stalled).store.Stalled)

	err := leader.RemoveNode(c.context(), healthy)
	if err == nil || !strings.Contains(err.Error(), "would leave no quorum; not healthy: "+stalled) {
		t.Fatalf("removing the healthy follower: %v", err)
	}
	if err := leader.RemoveNode(c.context(), stalled); err != nil {
		t.Fatalf("removing the stalled follower: %v", err)
	}
	c.mustAcquire(leader, "b", time.Hour)
	thaw()
	c.ended(stalled, "was removed")
}

func TestNodeThatJustDiedIsNotPromoted(t *testing.T) {
	simulateInParallel(t, testNodeThatJustDiedIsNotPromoted)
}
func testNodeThatJustDiedIsNotPromoted(t *testing.T) {
	c := startCluster(t, 1, nil)
	leader := c.leader()
	c.prepareJoinThrough("n2", leader)
	id := c.start("n2").serverID
	c.eventually("n2 is a member", func() bool { return leader.membership.committed().Members.Has(id) })
	leader.changing <- struct{}{} // suspends reconcile
	defer func() { <-leader.changing }()
	c.eventually("n2 is reported healthy", func() bool {
		status, _, _ := leader.peers.Latest("n2")
		return status.Healthy
	})
	c.kill("n2")

	leader.membership.promote(map[raft.ServerID]int{id: promoteRounds})
	if m, _ := leader.members().Find("n2"); m.Voter {
		t.Fatal("the dead node is a voter")
	}
	c.mustAcquire(leader, "a", time.Hour)
}

// Each node transfers leadership before it is removed, and these two prefer each other as successors.
func TestTwoRemovedLeadersDoNotTakeTurns(t *testing.T) {
	simulateInParallel(t, testTwoRemovedLeadersDoNotTakeTurns)
}
func testTwoRemovedLeadersDoNotTakeTurns(t *testing.T) {
	c := startCluster(t, 3, nil)
	before := c.leader().raft.Load().CurrentTerm()
	stays, errs := c.node("n3"), make(chan error, 2)
	if err := stays.MoveLeader(c.context(), "n1"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"n1", "n2"} {
		c.sim.link(name, "n3", func(l *memnet.Link) { l.Delay = 5 * time.Millisecond }) // so n3 is never ahead
	}
	time.Sleep(2 * peer.PollInterval) // simulated; the nodes learn that all are healthy
	for _, name := range []string{"n1", "n2"} {
		n, ctx := c.node(name), c.context()
		go func() { errs <- n.RemoveNode(ctx, name) }()
	}
	c.ended("n1", "was removed")
	c.ended("n2", "was removed")
	<-errs // a node that exits may not learn the outcome of its own request
	<-errs
	c.names = []string{"n3"}
	if elections := stays.raft.Load().CurrentTerm() - before; elections > 6 {
		t.Errorf("two removals took %d elections", elections)
	}
	c.mustAcquire(stays, "a", time.Minute)
}
