package cluster

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// snapshotVolumes copies the data directories of running nodes. The returned function kills those nodes and puts the
// copies back.
func (c *testCluster) snapshotVolumes(names ...string) (restore func()) {
	c.Helper()
	time.Sleep(50*time.Millisecond + 7*time.Nanosecond) // returns while no file is changing
	copies := map[string]string{}
	for _, name := range names {
		copies[name] = c.TempDir() + "/copy"
		if err := os.CopyFS(copies[name], os.DirFS(c.config(name).DataDir)); err != nil {
			c.Fatal(err)
		}
	}
	return func() {
		for name, dir := range copies {
			c.process(name).crash()
			c.config(name).DataDir = dir
		}
	}
}

// issue takes count tokens and values of a sequence, and returns the last ones.
func (c *testCluster) issue(n *Node, count int) (token, value lease.Token) {
	c.Helper()
	for i := range count {
		token = c.mustAcquire(n, fmt.Sprint("r/", time.Now().UnixNano(), "/", i), time.Minute).Token
		r, err := n.Next(c.context(), lease.NextRequest{Name: "s", Count: 1})
		if err != nil {
			c.Fatal(err)
		}
		value = r.Last
	}
	return token, value
}

func (c *testCluster) wantIssuedAbove(n *Node, token, value lease.Token) {
	c.Helper()
	if nextToken, nextValue := c.issue(n, 1); nextToken <= token || nextValue <= value {
		c.Errorf("issued token %d after %d, and value %d after %d", nextToken, token, nextValue, value)
	}
}

func (c *testCluster) restartAll() {
	for _, name := range c.names {
		c.process(name).crash()
	}
	for _, name := range c.names {
		c.start(name)
	}
}

func (c *testCluster) snapshotAndCompact(n *Node) error {
	if err := n.transport.Reconfigure(func(c *raft.ReloadableConfig) { c.TrailingLogs = 0 }); err != nil {
		return err
	}
	return n.raft.Load().Snapshot().Error()
}

func TestTokensRiseAfterVolumesAreRestored(t *testing.T) {
	sizes := []struct{ nodes, restored int }{{3, 2}, {1, 1}, {3, 3}, {5, 3}}
	for _, size := range testkit.First(t, 3, sizes) {
		runSimulated(t, fmt.Sprint(size.restored, " of ", size.nodes), func(t *testing.T) {
			c := startCluster(t, size.nodes, productionDefaults)
			c.issue(c.leader(), 1)
			kept := c.mustAcquire(c.leader(), "kept", time.Hour)
			restore := c.snapshotVolumes(c.names[:size.restored]...)
			token, value := c.issue(c.leader(), 20)
			restore()
			c.restartAll()
			c.wantIssuedAbove(c.leader(), token, value)
			if l, _, err := c.leader().GetLease(c.context(), "kept", false); l.Token != kept.Token {
				t.Errorf("a lease from before the copy has become %+v, %v", l, err)
			}
			c.stopAll() // a node that was not restored may be on the other branch
		})
	}
}

func TestRestoredWaiterGetsNoOldToken(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		c.mustAcquire(c.leader(), "r", time.Second)
		wait := acquire("r", "waiter", time.Hour)
		wait.Wait = time.Minute
		c.join(c.leader(), wait)
		time.Sleep(800 * time.Millisecond)
		restore := c.snapshotVolumes(c.names...)
		token, _ := c.issue(c.leader(), 20)
		restore()
		c.restartAll()
		c.eventually("the waiter has its turn", func() bool { return c.leader().machine.Info().Waiters == 0 })
		if l, _, err := c.leader().GetLease(c.context(), "r", false); err != nil || l.Token <= token {
			t.Errorf("the waiter has token %d after %d: %v", l.Token, token, err)
		}
	})
}

// Two nodes have kept running, but the new leader's only voter has forgotten what it stored.
func TestTokensRiseAfterALaggingNodeIsElectedByARestoredOne(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		old := c.leader()
		restored, lagging := c.others(old.cfg.NodeID)[0], c.others(old.cfg.NodeID)[1]
		c.issue(old, 1)
		restore := c.snapshotVolumes(restored)
		c.net.isolate(lagging, restored, old.cfg.NodeID)
		token, value := c.issue(old, 20)
		restore()
		c.net.heal(lagging, restored)
		c.net.cut(old.cfg.NodeID, restored)
		c.start(restored)
		c.wantIssuedAbove(c.otherLeader(old.cfg.NodeID), token, value)
		c.stopAll()
	})
}

// The deposed leader has acknowledged an entry that it does not know to be committed.
func TestNodeWhoseLogIsReplacedIsNoLongerTrusted(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		n := c.follower()
		if n.trustGainedIn() == 0 {
			t.Fatal("trustGainedIn() = 0 on a ready node, want a term")
		}
		c.isolate(n.cfg.NodeID)
		n.freshness.mu.Lock()
		n.freshness.reached.term--
		n.freshness.mu.Unlock()
		last := n.raft.Load().LastIndex()
		if n.trustGainedIn() == 0 || n.transport.Log().DeleteRange(last+1, last+1) != nil || n.trustGainedIn() != 0 {
			t.Errorf("trustGainedIn() = %d, want a term before the log is replaced and 0 afterwards", n.trustGainedIn())
		}
	})
}

func TestFailoverAndRollingRestartLeaveTheFloor(t *testing.T) {
	heavy(t)
	for _, size := range testkit.First(t, 1, []int{3, 5}) {
		runSimulated(t, fmt.Sprint(size), func(t *testing.T) {
			c := startCluster(t, size, productionDefaults)
			token, _ := c.issue(c.leader(), 1)
			for round := range 4 * size {
				name := c.leader().cfg.NodeID
				if round%2 == 0 {
					c.process(name).crash()
				} else {
					name = c.names[round/2%size]
					c.process(name).shutDown()
					<-c.process(name).gone
				}
				began := time.Now()
				if round%4 < 2 {
					next, _ := c.issue(c.node(c.others(name)[0]), 1)
					token++
					if next != token || time.Since(began) >= time.Second {
						t.Fatalf("round %d: token %d after %v, want %d", round, next, time.Since(began), token)
					}
				}
				c.start(name)
				c.waitReady(c.names...)
			}
		})
	}
}

func TestSmallTokensNeverJump(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, nil)
		token, value := c.issue(c.leader(), 1)
		for _, name := range c.names {
			c.config(name).AutoFloor = true // the state decides
		}
		c.restartAll()
		if nextToken, nextValue := c.issue(c.leader(), 1); nextToken != token+1 || nextValue != value+1 {
			t.Errorf("token %d after %d, value %d after %d", nextToken, token, nextValue, value)
		}
		c.wantUnprotected("they are below the automatic floor")
	})
}

func (c *testCluster) wantUnprotected(reason string) {
	c.Helper()
	for _, n := range c.running() {
		c.eventually("the warning: "+reason, func() bool {
			var s peer.Status
			n.addHealth(&s)
			return s.Healthy && strings.Contains(s.Reason, reason) && strings.Contains(s.Reason, seeUnprotected)
		})
		n.gauges(func(name, _ string, value float64) {
			if name == "rollback_unprotected" && value != 1 {
				c.Errorf("highwater_rollback_unprotected is %v", value)
			}
		})
	}
}

func TestWrongClocksNeitherMoveTheFloorNorStopTheCluster(t *testing.T) {
	const year = 365 * 24 * time.Hour
	clocks := map[string][3]time.Duration{
		"requires clocks within":     {-time.Hour, -2 * time.Hour, time.Hour},
		"requires a correct clock":   {-40 * year, -40 * year, -40 * year},
		"is above the automatic":     {-time.Hour, -time.Hour, -time.Hour},
		"after the time of the stor": {year, year, year},
	}
	for reason, offsets := range testkit.Cases(t, clocks, "requires clocks within", "after the time of the stor") {
		runSimulated(t, reason, func(t *testing.T) {
			var wrong atomic.Bool
			c := startCluster(t, 3, func(i int, c *Config) {
				productionDefaults(i, c)
				c.Now = func() time.Time {
					if wrong.Load() {
						return time.Now().Add(offsets[i])
					}
					return time.Now()
				}
			})
			token, value := c.issue(c.leader(), 1)
			log := c.freshLogs()
			wrong.Store(true)
			c.restartAll()
			if next, _ := c.issue(c.leader(), 1); next != token+1 {
				t.Errorf("token %d after %d", next, token)
			}
			if !strings.Contains(log.String(), "not protected against a rollback") {
				t.Errorf("the log has no warning:\n%s", log)
			}
			if err := c.leader().MoveLeader(c.context(), c.follower().cfg.NodeID); err != nil {
				t.Fatal(err)
			}
			c.waitReady(c.names...)
			c.wantUnprotected(reason)

			wrong.Store(false)
			c.eventually("the warning ends", func() bool { return c.leader().unprotected() == "" })
			c.wantIssuedAbove(c.leader(), token+lease.TokensPerSecond/2, value+lease.TokensPerSecond/2)
		})
	}
}

// freshLogs sends all nodes' logs to one place from their next start.
func (c *testCluster) freshLogs() *nodetest.Log {
	log := c.freshLog(c.names[0])
	for _, name := range c.names {
		c.config(name).Logger = c.config(c.names[0]).Logger
	}
	return log
}

// Not parallel: it changes fsm.NewestLevel, as an upgrade does.
func TestTokensRiseAfterVolumesOfAnEarlierLevelAreRestored(t *testing.T) {
	defer func(level int) { fsm.NewestLevel = level }(fsm.NewestLevel)
	simulate(t, func(t *testing.T) {
		fsm.NewestLevel = fsm.LevelRollback - 1
		c := startCluster(t, 3, productionDefaults)
		c.issue(c.leader(), 1)
		restore := c.snapshotVolumes(c.names...)
		token, value := c.issue(c.leader(), 20)
		restore()
		c.stopAll()
		fsm.NewestLevel = fsm.LevelRollback
		c.start("n1")
		c.start("n2")
		if next := c.mustAcquire(c.leader(), "r", time.Minute).Token; next <= token {
			t.Errorf("token %d after %d", next, token)
		}
		nodetest.WantError(t, errors.New(c.leader().unprotected()), "below feature level 4")
		c.start("n3")
		c.eventually("the warning ends", func() bool { return c.leader().unprotected() == "" })
		time.Sleep(protectInterval)
		c.wantIssuedAbove(c.leader(), token, value)
	})
}

func TestNodeWithNewerDataKeepsItAndStaysOut(t *testing.T) {
	heavy(t)
	for _, elections := range testkit.First(t, 1, []int{1, 0, 4}) { // on the branch that is lost
		for _, compacted := range []bool{false, true} {
			for _, restarts := range []bool{false, true} {
				name := fmt.Sprintf("elections=%d compacted=%t restarts=%t", elections, compacted, restarts)
				runSimulated(t, name, func(t *testing.T) { testNewerDataIsKept(t, elections, compacted, restarts) })
			}
		}
	}
}

func testNewerDataIsKept(t *testing.T, elections int, compacted, restarts bool) {
	c := startCluster(t, 3, productionDefaults)
	c.issue(c.leader(), 1)
	restore := c.snapshotVolumes("n1", "n2")
	for range elections {
		if err := c.leader().MoveLeader(c.context(), c.follower().cfg.NodeID); err != nil {
			t.Fatal(err)
		}
		c.waitReady(c.names...)
	}
	token, value := c.issue(c.leader(), 20)
	newer := c.node("n3")
	c.eventually("n3 is current", func() bool { return newer.machine.Info().LastToken == token })
	if compacted {
		if err := c.snapshotAndCompact(newer); err != nil {
			t.Fatal(err)
		}
	}
	c.isolate("n3")
	restore()
	c.start("n1")
	c.start("n2")
	c.wantIssuedAbove(c.otherLeader("n3"), token, value)
	after := c.mustAcquire(c.otherLeader("n3"), "after", time.Hour)
	if restarts {
		c.process("n3").crash()
		newer = c.start("n3")
	}
	c.net.healAll()
	c.eventually("n3 is quarantined", func() bool { return newer.store.Diverged() != "" })
	nodetest.WantError(t, newer.Ready(), "n1, n2 continue without entries", fmt.Sprint(lastTokenIs, token))
	if l, _, err := c.leader().GetLease(c.context(), "after", false); l.Token != after.Token {
		t.Errorf("the restored majority has lost its lease: %+v, %v", l, err)
	}
	time.Sleep(3 * peer.PollInterval) // simulated: the others poll it and compare
	if ids := c.otherLeader("n3").divergence.dissenters.Load(); len(ids) > 0 {
		t.Errorf("the leader still refers to the runbook for a wrong state, because of %v", ids)
	}
	c.kill("n3")
	recovery := Recovery{NodeID: "n3", DataDir: newer.cfg.DataDir, LogStore: newer.cfg.LogStore}
	if _, err := Recover(recovery); !strings.Contains(hint.Of(err), seeDivergence) {
		t.Errorf("recovery without Force: %v, with the hint %q", err, hint.Of(err))
	}
	recovery.DryRun = true
	kept, err := Recover(recovery)
	if err != nil || kept.LeasesEnded != 21 {
		t.Errorf("its data directory has %+v, %v", kept, err)
	}
}
