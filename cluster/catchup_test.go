package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// writeLargeEntries commits entries of nearly a MiB each. It returns the number of leases, and their least size.
func (c *testCluster) writeLargeEntries(n *Node, entries int) (leases, size int) {
	metadata := []byte(`{"a":"` + strings.Repeat("x", 1900) + `"}`)
	for range entries {
		var batch lease.BatchRequest
		for range 400 {
			r := acquire(fmt.Sprint("large/", leases), "h", time.Hour)
			r.Metadata = metadata
			batch.Operations = append(batch.Operations, lease.Operation{Acquire: &r})
			leases++
		}
		if _, err := n.Batch(c.context(), batch); err != nil {
			c.Fatal(err)
		}
	}
	return leases, leases * len(metadata)
}

// At 10 Mbit/s the missed entries take longer than one RPC's timeout, and at 2 Mbit/s so does each of them.
func TestFollowerCatchesUpOverAThinLink(t *testing.T) {
	heavy(t)
	t.Parallel()
	for _, mbits := range testkit.First(1, []int{2, 10}) {
		t.Run(fmt.Sprint(mbits, "Mbit"), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := startCluster(t, 3, nil)
				l, away := c.leader(), c.follower().cfg.NodeID
				c.kill(away)
				leases, size := c.writeLargeEntries(l, 7)
				rate := mbits * 1e6 / 8
				c.sim.link(l.cfg.NodeID, away, func(l *memnet.Link) { l.Rate = rate })
				f, began := c.start(away), time.Now()
				c.eventually("it has caught up", func() bool { return f.machine.Info().Leases == leases })
				least := time.Duration(size) * time.Second / time.Duration(rate)
				if took := time.Since(began); took < least || took > least*3/2 {
					t.Errorf("it took %v; the link needs %v", took, least)
				}
			})
		})
	}
}

// Nothing commits until the follower has its snapshot, which takes so long that the leader steps down meanwhile.
func TestQuorumReturnsAfterASlowSnapshot(t *testing.T) {
	heavy(t)
	simulated(t, testQuorumReturnsAfterASlowSnapshot)
}
func testQuorumReturnsAfterASlowSnapshot(t *testing.T) {
	c := startCluster(t, 3, nil)
	l := c.leader()
	away, lost := c.others(l.cfg.NodeID)[0], c.others(l.cfg.NodeID)[1]
	c.kill(away)
	_, size := c.writeLargeEntries(l, 6)
	if err := l.transport.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = 0 }); err != nil {
		t.Fatal(err)
	}
	if err := l.raft.Load().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	c.sim.link(l.cfg.NodeID, away, func(l *memnet.Link) { l.Rate = size / 20 })
	c.start(away)
	c.kill(lost)
	c.waitReady(away)
	c.mustAcquire(c.leader(), "r", time.Minute)
}

// The entry takes longer than stallTimeout, and each new term sends it from the start.
func TestLargeEntryCommitsOverAThinLink(t *testing.T) {
	simulated(t, testLargeEntryCommitsOverAThinLink)
}
func testLargeEntryCommitsOverAThinLink(t *testing.T) {
	c := startCluster(t, 3, nil)
	l := c.leader()
	thin := c.node(c.others(l.cfg.NodeID)[0])
	c.kill(c.others(l.cfg.NodeID)[1])
	c.sim.link(l.cfg.NodeID, thin.cfg.NodeID, func(l *memnet.Link) { l.Rate = 140_000 })
	var batch lease.BatchRequest
	for i := range 250 {
		r := acquire(fmt.Sprint("large/", i), "h", time.Hour)
		r.Metadata = []byte(`{"a":"` + strings.Repeat("x", 4000) + `"}`)
		batch.Operations = append(batch.Operations, lease.Operation{Acquire: &r})
	}
	if _, err := l.Batch(c.context(), batch); applied(err) != lease.AppliedUnknown {
		t.Fatalf("the leader did not step down: %v", err)
	}
	c.eventually("the entry commits", func() bool { return thin.machine.Info().Leases == len(batch.Operations) })
	c.mustAcquire(c.leader(), "r", time.Minute)
}
