package cluster

import (
	"testing"
	"time"
)

// The last poll still shows the best successor as healthy.
func TestTransferJustAfterAFollowerDies(t *testing.T) {
	simulateInParallel(t, testTransferJustAfterAFollowerDies)
}
func testTransferJustAfterAFollowerDies(t *testing.T) {
	c := startCluster(t, 3, steady)
	l := c.leader()
	c.eventually("a successor", func() bool { _, ok := l.successor(); return ok })
	dead, _ := l.successor()
	c.kill(dead.ID)
	if err := l.MoveLeader(c.context(), ""); err != nil {
		t.Fatal(err)
	}
	c.mustAcquire(l, "r", time.Minute)
	if c.leader() == l {
		t.Error("leadership has not moved")
	}
}

// The target dies between the check and the attempts. Writes must resume after each, and in later terms.
func TestFailedTransfersLeaveTheLeaderWorking(t *testing.T) {
	simulateInParallel(t, testFailedTransfersLeaveTheLeaderWorking)
}
func testFailedTransfersLeaveTheLeaderWorking(t *testing.T) {
	c := startCluster(t, 3, nil)
	l := c.leader()
	dead := l.successors()[0]
	c.kill(dead.ID)
	for _, name := range []string{"a", "b", "c", "d"} {
		c.mustAcquire(l, name, time.Minute)
		if err := l.handOver(c.context(), l.leader.current(), dead, operator); err == nil {
			t.Fatal("transferred leadership to a dead node")
		}
	}
	c.start(dead.ID)
	c.waitReady(c.names...)
	for _, to := range []string{dead.ID, l.cfg.NodeID} {
		if err := l.MoveLeader(c.context(), to); err != nil {
			t.Fatal(err)
		}
		c.mustAcquire(l, to, time.Minute)
	}
}
