package cluster

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/raftnet"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// distantCluster starts three nodes with a round trip between them, and returns when the leader has measured it.
func distantCluster(t *testing.T, roundTrip time.Duration) (c *testCluster, leader *Node, followers []string) {
	c = startCluster(t, 3, func(_ int, config *Config) { config.RaftTimeout = time.Second })
	for _, from := range c.names {
		for _, to := range c.others(from) {
			c.sim.delay(from, to, roundTrip/2)
		}
	}
	leader = c.leader()
	time.Sleep(5 * time.Second)
	return c, leader, c.others(leader.cfg.NodeID)
}

// spread calls request count times, 2 ms apart, and returns when the last has begun. wait returns their results.
func spread(count int, request func(i int) error) (wait func() []error) {
	var requests sync.WaitGroup
	results := make([]error, count)
	for i := range count {
		requests.Go(func() { results[i] = request(i) })
		time.Sleep(2 * time.Millisecond)
	}
	return func() []error {
		requests.Wait()
		return results
	}
}

func (c *testCluster) acquireNumbered(n *Node) func(int) error {
	return func(i int) error {
		_, err := n.Acquire(c.context(), acquire(fmt.Sprint("r", i), "w", time.Hour))
		return err
	}
}

func inFlight(n *Node) int { return int(n.raft.Load().LastIndex() - n.raft.Load().CommitIndex()) }

// keepBusy sends reads, each of which needs an entry, until stop is called.
func keepBusy(n *Node, clients int) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	wait := spread(clients, func(int) error {
		for ctx.Err() == nil {
			_, _ = n.GetFloor(ctx)
		}
		return nil
	})
	return func() {
		cancel()
		wait()
	}
}

func TestWindowFollowsTheRoundTrip(t *testing.T) {
	t.Parallel()
	for roundTrip, want := range map[time.Duration]int{
		0: 1, 4 * time.Millisecond: 5, 100 * time.Millisecond: raftnet.MaxWindow,
	} {
		runSimulated(t, roundTrip.String(), func(t *testing.T) {
			c, leader, followers := distantCluster(t, roundTrip)
			before := leader.raft.Load().LastIndex()
			for _, name := range followers {
				c.sim.drop(name, leader.cfg.NodeID)
			}
			wait := spread(100, c.acquireNumbered(leader))
			time.Sleep(roundTrip)
			for _, n := range c.running() {
				if got := int(n.raft.Load().LastIndex() - before); got != want {
					t.Errorf("%s stored %d entries without an acknowledgement, want %d", n.cfg.NodeID, got, want)
				}
			}
			if leader.raft.Load().CommitIndex() > before {
				t.Error("an entry was committed without an acknowledgement")
			}
			c.sim.healAll()
			for i, err := range wait() {
				if err != nil {
					t.Errorf("request %d: %v", i, err)
				}
			}
		})
	}
}

// Requests would otherwise queue for a disk, one fsync each, instead of sharing an entry.
func TestSlowDisksShrinkTheWindow(t *testing.T) {
	heavy(t)
	t.Parallel()
	for _, slow := range []string{"leader", "followers", "one follower"} {
		runSimulated(t, slow, func(t *testing.T) {
			c, leader, followers := distantCluster(t, 30*time.Millisecond)
			disks := map[string][]string{"leader": {leader.cfg.NodeID}, "followers": followers, "one follower": followers[:1]}
			for _, name := range disks[slow] {
				c.slowDisk(name, func() time.Duration { return 12 * time.Millisecond })
			}
			defer keepBusy(leader, 8)()
			time.Sleep(time.Second)
			if got := leader.transport.Window().Entries; slow == "one follower" && got < 30 || slow != "one follower" && got != 3 {
				t.Errorf("the window has %d entries", got)
			}
		})
	}
}

// Each request that a follower already has would take an fsync of its own, and the last would time out.
func TestDiskThatSlowsDownDoesNotWriteTheWindowEntryByEntry(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, leader, followers := distantCluster(t, 100*time.Millisecond)
		var writes atomic.Int32
		for _, name := range followers {
			c.slowDisk(name, func() time.Duration {
				writes.Add(1)
				return 400 * time.Millisecond
			})
		}
		for i, err := range spread(50, c.acquireNumbered(leader))() {
			if err != nil {
				t.Errorf("request %d: %v", i, err)
			}
		}
		if each := writes.Load() / 2; each > 8 {
			t.Errorf("each follower wrote %d times", each)
		}
	})
}

// No entry follows the last window, so no write of the log records its commit.
func TestNewerDataOfTheLastWindowIsKept(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, leader, _ := distantCluster(t, 60*time.Millisecond)
		restore := c.snapshotVolumes("n1", "n2")
		spread(25, func(int) error {
			_, err := leader.Next(c.context(), lease.NextRequest{Name: "s", Count: 1})
			return err
		})()
		time.Sleep(3 * syncInterval)
		c.isolate("n3")
		c.process("n3").crash()
		restore()
		c.start("n1")
		c.start("n2")
		c.issue(c.otherLeader("n3"), 1)
		kept := c.start("n3")
		c.net.healAll()
		c.eventually("n3 is quarantined", func() bool { return strings.Contains(kept.store.Diverged(), "restored from earlier copies") })
		c.kill("n3")
	})
}

func TestWindowIsBoundedInBytes(t *testing.T) {
	heavy(t)
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, leader, _ := distantCluster(t, 100*time.Millisecond)
		request := acquire("bulk", "w", time.Hour)
		request.Metadata = []byte(`{"m":"` + strings.Repeat("m", 4000) + `"}`)
		var batch lease.BatchRequest
		for range 150 {
			batch.Operations = append(batch.Operations, lease.Operation{Acquire: &request})
		}
		wait := spread(10, func(int) error {
			_, err := leader.Batch(c.context(), batch)
			return err
		})
		if got := inFlight(leader); got != 2 {
			t.Errorf("%d entries of 600 kB or more are in flight, want 2", got)
		}
		wait()
	})
}

// The followers have every entry of the window, and the next leader commits them.
func TestOutcomesStayTrueWhenAFullWindowIsLost(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, leader, followers := distantCluster(t, 10*time.Millisecond)
		size := leader.transport.Window().Entries
		for _, name := range followers {
			c.sim.drop(name, leader.cfg.NodeID)
		}
		results := spread(2*size, c.acquireNumbered(leader))()
		c.sim.healAll()
		c.waitReady()
		for i, result := range results {
			_, _, err := c.leader().GetLease(c.context(), fmt.Sprint("r", i), false)
			want := map[bool]lease.Applied{true: lease.AppliedUnknown, false: lease.AppliedNo}[i < size]
			if applied(result) != want || (err == nil) != (i < size) {
				t.Errorf("request %d of a window of %d: %v; its lease: %v", i, size, result, err)
			}
		}
	})
}

// A busy window never empties by itself, and a transfer that overtook it would leave outcomes unknown.
func TestTransferEmptiesTheWindow(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, leader, followers := distantCluster(t, 30*time.Millisecond)
		var moved atomic.Bool
		wait := spread(15, func(int) (err error) {
			for err == nil && !moved.Load() {
				_, err = leader.Next(c.context(), lease.NextRequest{Name: "numbers", Count: 1})
			}
			return err
		})
		if err := leader.MoveLeader(c.context(), followers[0]); err != nil {
			t.Error(err)
		}
		moved.Store(true)
		for _, err := range wait() {
			if err != nil {
				t.Error(err)
			}
		}
	})
}

// The state machine would refuse a grant in an entry that followed the floor's before the proposer saw its effect.
func TestGrantsBehindANewFloorAreHeld(t *testing.T) {
	t.Parallel()
	for _, via := range []string{"leader", "follower"} {
		runSimulated(t, via, func(t *testing.T) {
			c, leader, followers := distantCluster(t, 30*time.Millisecond)
			const floor = 1 << 30
			raised := make(chan error, 1)
			go func() {
				n := map[string]*Node{"leader": leader, "follower": c.node(followers[0])}[via]
				_, err := n.RaiseFloor(c.context(), lease.FloorRequest{AtLeast: floor, Force: true})
				raised <- err
			}()
			c.eventually("the new floor is in flight", func() bool { return inFlight(leader) > 0 })
			if l := c.mustAcquire(leader, "after", time.Hour); l.Token <= floor {
				t.Errorf("token %d", l.Token)
			}
			if err := <-raised; err != nil {
				t.Error(err)
			}
		})
	}
}

// The near quorum commits more entries in the far follower's round trip than one of Raft's requests holds.
func TestFarFollowerKeepsUp(t *testing.T) {
	heavy(t)
	t.Parallel()
	for _, role := range testkit.First(t, 1, []string{"voter", "nonvoter"}) {
		runSimulated(t, role, func(t *testing.T) {
			c, leader, followers := distantCluster(t, 2*time.Millisecond)
			far := c.node(followers[0])
			if role == "nonvoter" {
				c.prepareJoin("n4").Dial = unreachable // so it is never healthy, and never promoted
				far = c.start("n4")
				defer c.kill("n4")
			}
			c.sim.delay(leader.cfg.NodeID, far.cfg.NodeID, 400*time.Millisecond)
			time.Sleep(10 * time.Second)
			defer keepBusy(leader, 3)()
			first := leader.raft.Load().LastIndex()
			time.Sleep(time.Second)
			last := leader.raft.Load().LastIndex()
			if last-first < 5*maxAppendEntries {
				t.Fatalf("only %d entries were committed", last-first)
			}
			time.Sleep(time.Second)
			if got := far.raft.Load().LastIndex(); got < last {
				t.Errorf("a second after the leader's log ended at %d, the far follower's ends at %d", last, got)
			}
		})
	}
}

// Responses that are already on their way say nothing about who leads when they arrive.
func TestLateAcknowledgementsDoNotKeepALeaderFresh(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c, leader, followers := distantCluster(t, 2*time.Millisecond)
		for _, name := range followers {
			c.sim.delay(name, leader.cfg.NodeID, 700*time.Millisecond)
		}
		time.Sleep(20 * time.Second)
		defer keepBusy(leader, 64)()
		time.Sleep(time.Second)
		for _, name := range followers {
			c.sim.drop(leader.cfg.NodeID, name)
		}
		for cut := time.Now(); leader.leader.current().self; time.Sleep(10 * time.Millisecond) {
			if passed, age := time.Since(cut), leader.age(); age < passed {
				t.Fatalf("%v after the partition, the state's age is %v", passed, age)
			}
		}
	})
}
