package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// slowSyncs makes each fsync of the named nodes take about that long. A Bolt transaction has two.
func (c *testCluster) slowSyncs(fsync time.Duration, names ...string) {
	for _, name := range names {
		bolt := c.config(name).LogStore == LogStoreBolt
		c.slowDisk(name, func() time.Duration {
			d := fsync + rand.N(fsync/10+1)
			if bolt || calledFrom("(*stableStore)") {
				return 2 * d
			}
			return d
		})
	}
}

// untilServed returns how long it takes until a write through n succeeds, or at least limit.
func (c *testCluster) untilServed(n *Node, limit time.Duration) time.Duration {
	began := time.Now()
	ctx, cancel := context.WithTimeout(c.Context(), limit)
	defer cancel()
	for ctx.Err() == nil {
		if _, err := n.Next(ctx, lease.NextRequest{Name: "s", Count: 1}); err == nil {
			break
		}
	}
	return time.Since(began)
}

func TestSlowDisksElectALeader(t *testing.T) {
	heavy(t)
	t.Parallel()
	limits := map[time.Duration]time.Duration{
		80 * time.Millisecond: 5 * time.Second, 250 * time.Millisecond: 20 * time.Second,
		600 * time.Millisecond: 2 * time.Minute, // a vote outlasts an RPC's deadline
	}
	faults := map[string]func(*process){"crash": (*process).crash, "power off": (*process).powerOff}
	sizes := []struct{ nodes, slow int }{{3, 2}, {3, 1}, {5, 2}}
	for fsync, limit := range limits {
		for what, fault := range testkit.Cases(t, faults, "power off") {
			for _, size := range testkit.First(t, 1, sizes) {
				name := fmt.Sprintf("%v on %d of %d, %s", fsync, size.slow, size.nodes, what)
				runSimulated(t, name, func(t *testing.T) {
					c := startCluster(t, size.nodes, defaultTimeouts)
					old := c.leader()
					rest := c.others(old.cfg.NodeID)
					rand.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
					c.slowSyncs(fsync, rest[:size.slow]...)
					defer c.slowSyncs(0, rest...)
					for i := range rand.N(2) * 6 { // the nodes may not have noticed yet
						c.mustAcquire(old, fmt.Sprint(i), time.Minute)
					}
					fault(c.process(old.cfg.NodeID))
					took := c.untilServed(c.node(rest[0]), limit)
					t.Log("outage:", took)
					if took >= limit {
						t.Errorf("no grant within %v", limit)
					}
				})
			}
		}
	}
}

func TestFailoverIsFastAgainAfterSlowElections(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, defaultTimeouts)
		first := c.leader().cfg.NodeID
		c.slowSyncs(250*time.Millisecond, c.names...)
		c.process(first).crash()
		c.untilServed(c.node(c.others(first)[0]), time.Minute)
		c.slowSyncs(0, c.names...)
		c.start(first)
		c.waitReady(c.names...)
		c.mustAcquire(c.leader(), "ticks", time.Minute)
		time.Sleep(5 * time.Second)

		// The survivors' first pre-votes fail, so their timers decide when they try again.
		second := c.leader().cfg.NodeID
		rest := c.others(second)
		c.net.cut(rest[0], rest[1])
		c.process(second).powerOff()
		time.Sleep(time.Second)
		for _, name := range rest {
			if got := c.node(name).raft.Load().ReloadableConfig().ElectionTimeout; got != DefaultRaftTimeout {
				t.Errorf("the election timeout of %s is %v", name, got)
			}
		}
		c.net.healAll()
		if took := c.untilServed(c.node(rest[0]), time.Minute); took > 3*time.Second {
			t.Errorf("the failover took %v", took)
		}
	})
}

func TestTransferOnSlowDisksTakesOneElection(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, defaultTimeouts)
		old, next := c.leader(), c.follower()
		c.slowSyncs(150*time.Millisecond, c.names...)
		defer c.slowSyncs(0, c.names...)
		for i := range 9 {
			c.mustAcquire(old, fmt.Sprint(i), time.Minute)
		}
		term := old.leader.current().term
		if err := old.MoveLeader(c.context(), next.cfg.NodeID); err != nil {
			t.Fatal(err)
		}
		if l := c.leader(); l != next || l.leader.current().term != term+1 {
			t.Errorf("%s leads %d terms later", l.cfg.NodeID, l.leader.current().term-term)
		}
	})
}

func TestSlowDiskShowsInStatusAndMetrics(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, defaultTimeouts)
		leader, slow := c.leader(), c.follower()
		c.mustAcquire(leader, "ticks", time.Hour)
		expect := func(want bool) {
			t.Helper()
			time.Sleep(10 * time.Second)
			for _, n := range leader.Status().Nodes {
				warns := strings.HasPrefix(n.Reason, "its disk is slow: a write takes ")
				if !n.Healthy || warns != (want && n.ID == slow.cfg.NodeID) {
					t.Errorf("%+v", n)
				}
			}
			seconds := -1.0
			slow.gauges(func(name, _ string, value float64) {
				if name == "disk_write_seconds" {
					seconds = value
				}
			})
			if seconds < 0 || seconds > 0.2 || (seconds >= 0.08) != want {
				t.Errorf("the metric is %v", seconds)
			}
		}
		c.slowSyncs(80*time.Millisecond, slow.cfg.NodeID)
		expect(true)
		c.slowSyncs(0, slow.cfg.NodeID)
		expect(false)
	})
}
