package cluster

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

// unreachable is a Config.Dial for a node that accepts connections but can make none.
func unreachable(context.Context, string) (net.Conn, error) { return nil, errors.New("unreachable") }

// A leader that reaches only a nonvoter may have been replaced, so its state is as old as the partition.
func TestNonvoterDoesNotKeepALeaderFresh(t *testing.T) {
	simulateInParallel(t, testNonvoterDoesNotKeepALeaderFresh)
}
func testNonvoterDoesNotKeepALeaderFresh(t *testing.T) {
	c := startCluster(t, 3, steady)
	leader := c.leader()
	voters := c.others(leader.cfg.NodeID)
	// Without a response to its probes, the new node is never healthy, and so never promoted.
	c.prepareJoin("n4").Dial = unreachable
	joined := c.start("n4")
	c.eventually("n4 follows", func() bool { return joined.leader.current().known() })
	since := time.Now()
	c.eventually("an idle leader's age stays low", func() bool { return leader.age() < time.Since(since)-time.Second })

	c.net.isolate(leader.cfg.NodeID, voters...)
	cut := time.Now()
	c.eventually("the leader steps down", func() bool { return !leader.leader.current().self })
	if passed, age := time.Since(cut), leader.age(); age < passed {
		t.Errorf("%v after the partition, the state's age is %v", passed, age)
	}
	c.kill("n4")
}
