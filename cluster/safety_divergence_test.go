package cluster

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// corruptState makes one node forget its leases and skip tokens, as a bug might. Its log stays correct.
func corruptState(n *Node, skip lease.Token) {
	n.machine.Survive(n.machine.Info().LastToken+skip, 0, 0, lease.Generation{9})
}

// startWithLease starts a cluster at the newest feature level in which every node has a lease on "r".
func startWithLease(t *testing.T, size int) *testCluster {
	c := startCluster(t, size, nil)
	c.eventually("the newest level", func() bool { return c.leader().machine.Info().Level == fsm.NewestLevel })
	c.mustAcquire(c.leader(), "r", time.Hour)
	for _, n := range c.running() {
		c.eventually("the lease is replicated", func() bool { return n.machine.Info().Leases == 1 })
	}
	return c
}

// wantQuarantined waits for the quarantine, and checks that each kind of request is refused with its reason.
func (c *testCluster) wantQuarantined(n *Node) {
	c.Helper()
	c.eventually("the quarantine is stored", func() bool { return n.store.Diverged() != "" })
	_, write := n.Acquire(c.context(), acquire("r", "second", time.Minute))
	_, _, read := n.GetLease(c.context(), "r", false)
	_, _, stale := n.GetLease(c.context(), "r", true)
	_, _, _, events := n.Events(lease.EventID{}, "", nil, 1)
	for _, err := range []error{n.Ready(), write, read, stale, events, n.Backup(c.context(), io.Discard, true)} {
		nodetest.WantError(c, err, "node "+n.cfg.NodeID+" has diverged: its state at entry")
		if !errors.Is(err, lease.ErrNoLeader) {
			c.Errorf("clients would not try another node after %v", err)
		}
	}
	n.gauges(func(name, _ string, value float64) {
		if name == "diverged" && value != 1 {
			c.Errorf("highwater_diverged is %v", value)
		}
	})
}

func (c *testCluster) wantHeld(n *Node) {
	c.Helper()
	if l, err := n.Acquire(c.context(), acquire("r", "second", time.Minute)); !errors.Is(err, lease.ErrLeaseHeld) {
		c.Errorf("a second acquire returned %+v, %v", l, err)
	}
}

func TestDivergedFollowerStaysOutUntilReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startWithLease(t, 3)
		l, f := c.leader(), c.follower()
		name := f.cfg.NodeID
		corruptState(f, 1)
		c.wantQuarantined(f)
		c.kill(name)
		c.wantQuarantined(c.start(name))
		nodetest.WantError(t, l.MoveLeader(c.context(), name), "has diverged")
		c.wantHeld(l)
		if err := l.RemoveNode(c.context(), name); err != nil {
			t.Error(err)
		}
		c.kill(name)
		if kept, err := Recover(Recovery{
			NodeID: name, DataDir: f.cfg.DataDir, LogStore: f.cfg.LogStore, DryRun: true,
		}); err != nil || kept.LeasesEnded != 1 {
			t.Errorf("its data directory has %+v, %v", kept, err)
		}
	})
}

// Earlier releases could apply an entry that was never committed.
func TestNodeThatAppliedAnotherEntryIsQuarantined(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		l, f := c.leader(), c.follower()
		c.eventually("the newest level", func() bool { return l.machine.Info().Level == fsm.NewestLevel })
		barrier := l.raft.Load().Barrier(0) // an index that the state machine does not see
		if err := barrier.Error(); err != nil {
			t.Fatal(err)
		}
		c.eventually("the follower is current", func() bool { return f.digest() == l.digest() })
		f.machine.Apply(&raft.Log{Index: barrier.(raft.IndexFuture).Index(), Term: 1, Data: fsm.LeadEntry(0)})
		c.mustAcquire(l, "r", time.Hour)
		c.wantQuarantined(f)
		c.kill(f.cfg.NodeID)
	})
}

func TestDivergedLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startWithLease(t, 3)
		l := c.leader()
		corruptState(l, 1)
		wrong := c.mustAcquire(l, "other", time.Minute) // until the next poll, nothing shows the fault
		c.wantQuarantined(l)
		nodetest.WantError(t, l.Ready(), fmt.Sprint("its last token is ", wrong.Token))
		for _, m := range l.Status().Nodes {
			if !strings.Contains(m.Reason, "has diverged") {
				t.Errorf("it says of %s: %s", m.ID, m.Reason)
			}
		}
		c.wantHeld(c.leader())
		c.kill(l.cfg.NodeID)
	})
}

func TestNewLeaderGrantsNothingUnconfirmed(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startWithLease(t, 3)
		l, f := c.leader(), c.follower()
		corruptState(f, 1)
		view := l.leader.current()
		to, _ := l.members().Find(f.cfg.NodeID)
		c.eventually("it leads", func() bool {
			return f.divergence.err() != nil || l.handOver(c.context(), view, to, operator) == nil
		})
		if got, err := f.Acquire(c.context(), acquire("r", "second", time.Minute)); err == nil {
			t.Errorf("granted a held resource: %+v", got)
		}
		c.wantQuarantined(f)
		c.wantHeld(c.leader())
		c.kill(f.cfg.NodeID)
	})
}

func TestNothingIsGrantedWithoutAMajority(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startWithLease(t, 3)
		l := c.leader()
		faulty, absent := c.node(c.others(l.cfg.NodeID)[0]), c.others(l.cfg.NodeID)[1]
		c.kill(absent)
		corruptState(faulty, 1)
		c.eventually("the leader is unready", func() bool { return l.Ready() != nil })
		nodetest.WantError(t, l.Ready(), "its state differs from that of "+faulty.cfg.NodeID)
		for _, n := range c.running() {
			got, err := n.Acquire(c.context(), acquire("free", "h", time.Minute))
			if applied(err) != lease.AppliedNo || !strings.Contains(err.Error(), "no majority confirms") {
				t.Errorf("%s returned %+v, %v", n.cfg.NodeID, got, err)
			}
			if err := n.divergence.err(); err != nil {
				t.Errorf("quarantined by a minority: %v", err)
			}
		}
		c.start(absent)
		c.wantQuarantined(faulty)
		c.wantHeld(c.leader())
		c.kill(faulty.cfg.NodeID)
	})
}

func TestDivergedNodeIsRecoveredOnlyByForce(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := startWithLease(t, 3)
		f := c.follower()
		corruptState(f, 1)
		c.wantQuarantined(f)
		c.stopAll()
		recovery := Recovery{NodeID: f.cfg.NodeID, DataDir: f.cfg.DataDir, LogStore: f.cfg.LogStore, TokenFloor: 1000}
		_, err := Recover(recovery)
		nodetest.WantError(t, err, "has diverged", "--force")
		recovery.Force = true
		if _, err := Recover(recovery); err != nil {
			t.Fatal(err)
		}
		c.mustAcquire(c.start(f.cfg.NodeID), "another", time.Minute)
	})
}

// The follower's state expires the lease early, and grants the resource to its waiter.
func TestDivergedFollowerDeliversNoGrant(t *testing.T) {
	simulateInParallel(t, testDivergedFollowerDeliversNoGrant)
}
func testDivergedFollowerDeliversNoGrant(t *testing.T) {
	c := startCluster(t, 3, nil)
	l, f := c.leader(), c.follower()
	c.mustAcquire(l, "r", time.Minute)
	waited := make(chan error, 1)
	go func() {
		r := acquire("r", "second", time.Hour)
		r.Wait = 2 * time.Minute
		r.Key = lease.Key{Text: "k"}
		_, err := f.Acquire(c.context(), r)
		waited <- err
	}()
	c.eventually("it waits", func() bool { return f.machine.Info().Waiters == 1 })
	barrier := l.raft.Load().Barrier(0) // an index that the state machine does not see
	if err := barrier.Error(); err != nil {
		t.Fatal(err)
	}
	late := fsm.AppendEntry(nil, 1, f.machine.Info().Now+61_000, 0)
	f.machine.Apply(&raft.Log{Index: barrier.(raft.IndexFuture).Index(), Term: 1, Data: late})
	if err := <-waited; applied(err) != lease.AppliedUnknown {
		t.Errorf("the wait ended with %v", err)
	}
	c.wantQuarantined(f)
	c.kill(f.cfg.NodeID)
}

func TestDigestsAreComparedAtEqualIndexes(t *testing.T) {
	var log digestLog
	log.add(digestAt{1, 10})
	log.reset(digestAt{5, 50})
	log.add(digestAt{7, 70})
	for other, want := range map[digestAt]verdict{
		{1, 11}: verdictUnknown, {5, 50}: verdictAgrees, {5, 51}: verdictDiffers, {6, 50}: verdictDiffers,
		{7, 70}: verdictAgrees, {8, 80}: verdictAhead,
	} {
		if got := log.compare(other); got != want {
			t.Errorf("%v: verdict %d, want %d", other, got, want)
		}
	}
	for i := range uint64(3 * keptDigests) {
		log.add(digestAt{8 + i, i})
	}
	if n := len(log.recent); n < keptDigests || n > 2*keptDigests {
		t.Errorf("%d digests are kept", n)
	}
}
