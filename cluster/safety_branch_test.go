package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/memnet"
	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// startOnLAN starts three nodes whose links and disks take a few milliseconds.
func startOnLAN(t *testing.T) *testCluster {
	c := startCluster(t, 3, shippedDefaults)
	for _, from := range c.names {
		for _, to := range c.others(from) {
			c.sim.delay(from, to, 200*time.Microsecond+rand.N(2*time.Millisecond))
		}
		c.slowDisk(from, func() time.Duration { return time.Millisecond + rand.N(8*time.Millisecond) })
	}
	return c
}

// terminate stops nodes one after another, as SIGTERM does.
func (c *testCluster) terminate(names ...string) {
	for _, name := range names {
		c.process(name).shutDown()
		<-c.process(name).gone
	}
}

// untilFailure repeats a scenario whose outcome depends on an election. Only the slow tier makes all runs.
func untilFailure(t *testing.T, runs int, test func(t *testing.T)) {
	runs = testkit.ByTier(t, 1, max(1, runs/15), runs)
	for run := 0; run < runs && !t.Failed(); run++ {
		t.Run(fmt.Sprint(run), func(t *testing.T) { simulate(t, test) })
	}
}

func (c *testCluster) quarantines() (reasons []string) {
	for _, n := range c.running() {
		if reason := n.store.Diverged(); reason != "" {
			reasons = append(reasons, n.cfg.NodeID+": "+reason)
		}
	}
	return reasons
}

// The node that was not restored returns long after the others have begun to serve. The last leader handed over to it
// while stopping, so its term is above theirs, but its last committed entry has the term that follows theirs.
func TestLateNodeDoesNotAppendItsBranchToTheRestoredOne(t *testing.T) {
	heavy(t)
	untilFailure(t, 10, func(t *testing.T) {
		c := startOnLAN(t)
		defer c.stopAll()
		restore := map[string]func(){}
		for _, name := range c.names {
			restore[name] = c.snapshotVolumes(name)
		}
		c.restartAll()
		c.waitReady(c.names...)
		c.issue(c.leader(), 50)
		time.Sleep(40 * time.Second)
		leader := c.leader().cfg.NodeID
		follower, kept := c.others(leader)[0], c.others(leader)[1]
		c.terminate(follower)
		time.Sleep(4 * time.Second)
		c.terminate(leader, kept)

		for _, name := range []string{leader, follower} {
			restore[name]()
			c.start(name)
		}
		c.issue(c.leader(), 1)
		time.Sleep(2 * time.Second)
		const ttl = 30 * time.Second
		granted := time.Now()
		first, err := c.leader().Acquire(c.context(), acquire("job", "A", ttl))
		if err != nil {
			t.Fatal(err)
		}
		c.start(kept)
		time.Sleep(6 * time.Second)
		if second, err := c.otherLeader(kept).Acquire(c.context(), acquire("job", "B", ttl)); err == nil {
			t.Errorf("B got token %d only %v after A got %d for %v; quarantined: %q",
				second.Token, time.Since(granted).Round(time.Second), first.Token, ttl, c.quarantines())
		}
	})
}

// One node is restored while another is down. The third has every grant, and runs and is reachable throughout.
func TestRestoredMinorityLosesNothing(t *testing.T) {
	untilFailure(t, 60, func(t *testing.T) {
		c := startOnLAN(t)
		defer c.stopAll()
		intact := c.leader()
		restored, away := c.others(intact.cfg.NodeID)[0], c.others(intact.cfg.NodeID)[1]
		restore := c.snapshotVolumes(restored)
		c.terminate(away)
		first := c.mustAcquire(intact, "job", time.Hour)
		time.Sleep(2 * time.Second)
		restore()
		time.Sleep(2*time.Second + rand.N(time.Second))
		c.start(restored)
		c.start(away)
		time.Sleep(6 * time.Second)
		if second, err := c.leader().Acquire(c.context(), acquire("job", "B", time.Hour)); err == nil {
			t.Errorf("B got token %d while the lease with %d has an hour left; quarantined: %q",
				second.Token, first.Token, c.quarantines())
		}
	})
}

// startWithClock starts a cluster whose wall clocks are all shifted by offset.
func startWithClock(t *testing.T, nodes int, offset *atomic.Int64) *testCluster {
	return startCluster(t, nodes, func(i int, c *Config) {
		shippedDefaults(i, c)
		c.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	})
}

// A monthly job, and rolling restarts in between. An idle leader writes no entry, so shifting the wall clock is the same
// as waiting: the next leader continues from the last entry's authority time either way.
func TestRarelyUsedClusterStaysProtected(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		var waited atomic.Int64
		c := startWithClock(t, 3, &waited)
		for range 7 {
			waited.Add(int64(28 * 24 * time.Hour))
			for _, name := range c.names {
				c.terminate(name)
				c.start(name)
				c.waitReady(c.names...)
			}
			c.issue(c.leader(), 1)
		}
		for _, when := range []string{"at first", "after highwater floor --at-least 1"} {
			restore := c.snapshotVolumes(c.names...)
			token, _ := c.issue(c.leader(), 1)
			restore()
			c.restartAll()
			if next, _ := c.issue(c.leader(), 1); next <= token {
				t.Errorf("%s: token %d after %d, with correct clocks and copies that are seconds old: %s",
					when, next, token, c.leader().unprotected())
			}
			if _, err := c.leader().RaiseFloor(c.context(), lease.FloorRequest{AtLeast: 1}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A machine boots with its hardware clock in local time, and NTP corrects it a minute later.
func TestClockThatWasAheadAtBootIsReported(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		var ahead atomic.Int64
		c := startWithClock(t, 1, &ahead)
		ahead.Store(int64(9 * time.Hour))
		c.restartAll()
		c.issue(c.leader(), 1)
		ahead.Store(0)
		time.Sleep(time.Minute)
		c.wantUnprotected("is above the automatic floor")
		ahead.Store(int64(9 * time.Hour)) // that time has passed
		if reason := c.leader().unprotected(); reason != "" {
			t.Errorf("the warning outlasts its cause: %s", reason)
		}
	})
}

// A node without a leader dials every member, and may reach the new leader after it has begun to forward to it.
func TestLocatorKeepsTheForwardingConnection(t *testing.T) {
	untilFailure(t, 40, func(t *testing.T) {
		c := startCluster(t, 3, shippedDefaults)
		if err := c.leader().MoveLeader(c.context(), "n1"); err != nil {
			t.Fatal(err)
		}
		c.waitReady(c.names...)
		for _, from := range c.names {
			for _, to := range c.others(from) {
				c.sim.delay(from, to, 20*time.Millisecond)
			}
		}
		time.Sleep(2*time.Second + rand.N(time.Second))
		c.process("n1").powerOff()
		leader := c.otherLeader("n1")
		follower := c.node(map[string]string{"n2": "n3", "n3": "n2"}[leader.cfg.NodeID])
		c.mustAcquire(follower, "first", time.Minute)
		view, elected := follower.leader.current(), time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
		defer cancel()
		for i := 0; ctx.Err() == nil; i++ {
			_, _, err := follower.StartSequence(ctx, lease.StartRequest{Name: fmt.Sprint("s", i), Start: 1})
			if err != nil && ctx.Err() == nil && follower.leader.current().same(view) {
				t.Errorf("%v after the failover, with no further fault: %v", time.Since(elected).Round(time.Millisecond), err)
			}
		}
	})
}

// The node that was not restored has compacted its log, so it cannot compare entries.
func TestCompactedNodeDoesNotAcknowledgeAnotherBranch(t *testing.T) {
	heavy(t)
	untilFailure(t, 10, func(t *testing.T) {
		c := startOnLAN(t)
		defer c.stopAll()
		restore := c.snapshotVolumes("n1", "n2")
		c.restartAll()
		c.waitReady(c.names...)
		token, _ := c.issue(c.leader(), 50)
		c.eventually("n3 is current", func() bool { return c.node("n3").machine.Info().LastToken == token })
		if err := c.snapshotAndCompact(c.node("n3")); err != nil {
			t.Fatal(err)
		}
		c.process("n3").crash()
		restore()
		c.start("n1")
		c.start("n2")
		leader := c.leader()
		c.issue(leader, 1)
		kept := c.start("n3")
		time.Sleep(500 * time.Millisecond)
		c.process(c.others("n3")[map[string]int{"n1": 1, "n2": 0}[leader.cfg.NodeID]]).crash()
		before := kept.raft.Load().LastIndex()
		l, err := leader.Acquire(c.context(), acquire("job", "A", time.Hour))
		if err == nil && kept.raft.Load().LastIndex() == before {
			t.Errorf("token %d was granted, but only the leader has stored its entry", l.Token)
		}
	})
}

func TestWrongClockOfAMinorityDoesNotPreventTheAdvance(t *testing.T) {
	for _, offset := range []time.Duration{-40 * 365 * 24 * time.Hour, 9 * time.Hour} {
		runSimulated(t, offset.String(), func(t *testing.T) {
			c := startCluster(t, 3, productionDefaults)
			restore := c.snapshotVolumes(c.names...)
			token, value := c.issue(c.leader(), 5)
			restore()
			c.config("n2").Now = func() time.Time { return time.Now().Add(offset) }
			c.restartAll()
			c.wantIssuedAbove(c.leader(), token, value)
			if floor := c.leader().Status().Floor; floor > lease.AutoFloor(time.Now().Unix()) {
				t.Errorf("the floor, %d, has followed the wrong clock", floor)
			}
			c.wantUnprotected("the automatic floor requires")
		})
	}
}

func TestRaisingTheFloorRestoresProtectionAfterALongOutage(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		var down atomic.Int64
		c := startWithClock(t, 1, &down)
		down.Store(int64(200 * 24 * time.Hour))
		c.wantUnprotected("more than 180 days")
		c.restartAll()
		if _, err := c.leader().RaiseFloor(c.context(), lease.FloorRequest{AtLeast: 1}); err != nil {
			t.Fatal(err)
		}
		restore := c.snapshotVolumes("n1")
		token, value := c.issue(c.leader(), 3)
		restore()
		c.restartAll()
		c.wantIssuedAbove(c.leader(), token, value)
	})
}

// Neither the clock nor the tokens tell these branches apart.
func TestRestoresOfOneCopyShareNoTerm(t *testing.T) {
	for _, size := range []int{1, 3} {
		runSimulated(t, fmt.Sprint(size), func(t *testing.T) {
			stopped := time.Now()
			c := startCluster(t, size, func(_ int, config *Config) {
				smallSegments(config)
				config.Now = func() time.Time { return stopped }
			})
			used := map[uint64]bool{}
			for _, restore := range []func(){c.snapshotVolumes(c.names...), c.snapshotVolumes(c.names...)} {
				restore()
				c.restartAll()
				used[c.leader().Status().Term] = true
			}
			if len(used) != 2 {
				t.Errorf("both leaders had the term in %v", used)
			}
		})
	}
}

func TestLateNodeIsNotOverwrittenByASnapshot(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		restore := c.snapshotVolumes("n1", "n2")
		token, _ := c.issue(c.leader(), 3)
		time.Sleep(2 * syncInterval)
		c.process("n3").crash()
		restore()
		c.start("n1")
		c.start("n2")
		c.issue(c.leader(), 20)
		for _, n := range c.running() {
			if err := c.snapshotAndCompact(n); err != nil {
				t.Fatal(err)
			}
		}
		c.restartAll()
		late := c.node("n3")
		c.eventually("n3 is quarantined", func() bool { return late.store.Diverged() != "" })
		nodetest.WantError(t, late.Ready(), fmt.Sprint(lastTokenIs, token))

		if err := late.store.SaveDiverged("a reason that v0.4.0 has stored"); err != nil {
			t.Fatal(err)
		}
		c.kill("n3")
		nodetest.WantError(t, c.start("n3").Ready(), fmt.Sprint(lastTokenIs, token))
		c.kill("n3")
	})
}

// n1 contradicts n3, but stops before n2's word makes that a majority. It may be about to return on n3's branch.
func TestVoterThatIsDownDoesNotHelpToQuarantineANode(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		defer c.stopAll()
		restore := c.snapshotVolumes("n1", "n2")
		c.issue(c.leader(), 3)
		time.Sleep(2 * syncInterval)
		c.process("n3").crash()
		restore()
		c.start("n1")
		c.start("n2")
		c.issue(c.leader(), 3)
		time.Sleep(2 * syncInterval)
		c.kill("n2")
		late := c.start("n3")
		dissents := func(name string) bool { return slices.Contains(late.divergence.dissenters.Load(), name) }
		c.eventually("n1 contradicts n3", func() bool { return dissents("n1") })
		c.kill("n1")
		c.start("n2")
		c.eventually("n2 contradicts n3", func() bool { return dissents("n2") || late.store.Diverged() != "" })
		time.Sleep(time.Second)
		if late.store.Diverged() != "" {
			t.Errorf("n3 is quarantined, want it to wait for n1: %s", late.store.Diverged())
		}
	})
}

func TestLongerLogThatCannotWinDelaysTheElectionOnlyForAWhile(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		ahead := c.leader().cfg.NodeID
		restore := c.snapshotVolumes(c.others(ahead)...)
		c.issue(c.leader(), 1)
		restore()
		c.config(ahead).Dial = unreachable
		c.restartAll()
		began := time.Now()
		c.otherLeader(ahead)
		if took := time.Since(began); took < maxBetterLogWait || took > maxBetterLogWait+5*time.Second {
			t.Errorf("a leader after %v, want one soon after %v", took, maxBetterLogWait)
		}
		c.stopAll()
	})
}

func TestWaitForALongerLogRestartsAfterAnOutage(t *testing.T) {
	heavy(t)
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		defer c.stopAll()
		ahead := c.leader().cfg.NodeID
		behind := c.others(ahead)
		restore := c.snapshotVolumes(behind...)
		c.issue(c.leader(), 1)
		restore()
		c.config(ahead).Dial = unreachable
		c.restartAll()
		time.Sleep(5 * time.Second)
		c.terminate(behind[0], ahead)
		time.Sleep(2 * maxBetterLogWait)
		c.start(ahead)
		c.start(behind[0])
		began := time.Now()
		c.otherLeader(ahead)
		if took := time.Since(began); took < maxBetterLogWait {
			t.Errorf("the longer log was outvoted after %v, want at least %v", took, maxBetterLogWait)
		}
	})
}

func TestFormerLeaderThatCannotWinDelaysNoElection(t *testing.T) {
	for _, size := range testkit.First(t, 2, []int{3, 5}) {
		for _, fault := range []string{"stalled disk", "cannot dial"} {
			for _, replicated := range []bool{false, true} {
				runSimulated(t, fmt.Sprintf("nodes=%d %s replicated=%t", size, fault, replicated), func(t *testing.T) {
					testFormerLeaderThatCannotWin(t, size, fault == "stalled disk", replicated)
				})
			}
		}
	}
}

// If replicated is set, the followers have stored the leader's last request, but their responses are lost.
func testFormerLeaderThatCannotWin(t *testing.T, size int, stalled, replicated bool) {
	c := startCluster(t, size, productionDefaults)
	defer c.stopAll()
	old := c.leader()
	name, followers := old.cfg.NodeID, c.others(old.cfg.NodeID)
	held := c.mustAcquire(old, "job", lease.DefaultTTL)
	time.Sleep(5 * time.Millisecond) // for the slower followers' responses
	before := old.store.LastEntry()
	for _, f := range followers {
		c.net.drop(f, name)
		if !replicated {
			c.net.drop(name, f)
		}
	}
	go old.Acquire(c.context(), acquire("r", "late", time.Minute))
	c.eventually("the request is stored", func() bool {
		return old.store.LastEntry() != before && (!replicated || c.node(followers[0]).store.LastEntry() == old.store.LastEntry())
	})
	restarted := followers[:size/2]
	if stalled {
		c.slowDisk(name, func() time.Duration { return time.Hour })
		defer c.slowDisk(name, nil)
		old.raft.Load().Barrier(0) // the write that stalls
		restarted = followers
	}
	began := time.Now()
	for _, f := range restarted {
		c.process(f).crash()
	}
	for _, f := range followers {
		c.sim.link(name, f, func(l *memnet.Link) { l.Reject = !stalled })
		c.net.sever(name, f)
		c.net.heal(name, f)
	}
	for _, f := range restarted {
		c.start(f)
	}
	leader := c.otherLeader(name)
	if took := time.Since(began); took > lease.DefaultTTL/2 {
		t.Errorf("a leader after %v, want one in time to renew a lease of %v", took, lease.DefaultTTL)
	}
	if _, err := leader.Renew(c.context(), lease.RenewRequest{Resource: "job", Token: held.Token}); err != nil {
		t.Errorf("Renew: %v", err)
	}
}

// The followers' responses reach the leader while its disk stalls, and the followers are then restored.
func TestRestoredFollowersWaitForWhatAStalledLeaderMayStillCommit(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 3, productionDefaults)
		defer c.stopAll()
		old := c.leader()
		name, followers := old.cfg.NodeID, c.others(old.cfg.NodeID)
		c.issue(old, 1)
		time.Sleep(20 * time.Millisecond) // for the slower follower
		before, restore := old.store.LastEntry(), c.snapshotVolumes(followers...)
		for _, f := range followers {
			c.net.drop(f, name)
		}
		go old.Acquire(c.context(), acquire("job", "A", time.Hour))
		c.eventually("the request is replicated", func() bool {
			return old.store.LastEntry() != before && c.node(followers[0]).store.LastEntry() == old.store.LastEntry()
		})
		if got, want := old.transport.MayCommit(), old.store.LastEntry().Index; got != want {
			t.Errorf("with the responses in flight, MayCommit() = %d, want %d", got, want)
		}
		c.slowDisk(name, func() time.Duration { return time.Hour })
		defer c.slowDisk(name, nil)
		old.raft.Load().Barrier(0) // the write that stalls
		time.Sleep(time.Millisecond)
		for _, f := range followers {
			c.net.heal(name, f)
		}
		time.Sleep(20 * time.Millisecond)
		restore()
		for _, f := range followers {
			c.start(f)
		}
		time.Sleep(4 * time.Second)
		for _, f := range followers {
			if last := c.node(f).store.LastEntry(); last.Term != before.Term {
				t.Errorf("the log of %s ends at %v, want no new term without A's grant", f, last)
			}
		}
	})
}

func TestTermMayEndOnlyWhereNothingIsLostOrRepeated(t *testing.T) {
	at := func(index uint64) member.Entry { return member.Entry{Index: index, Term: 5} }
	for name, c := range map[string]struct {
		last, uncommitted, follower member.Entry // the leader's log ends at 12
		voters                      int
		want                        bool
	}{
		"exactly what is committed":    {at(9), at(10), at(8), 5, true},
		"a committed entry is missing": {at(8), at(10), at(12), 5, false},
		"uncommitted on three of five": {at(10), at(10), at(10), 5, true},
		"uncommitted on two of five":   {at(10), at(10), at(9), 5, false},
		"uncommitted on two of four":   {at(10), at(10), at(9), 4, false},
		"uncommitted on two of three":  {at(10), at(10), at(9), 3, true},
		"a log of another term":        {at(10), at(10), member.Entry{Index: 12, Term: 4}, 5, false},
		"the leader has restarted":     {at(10), member.Entry{}, at(12), 5, false},
		"a report about another term":  {at(9), member.Entry{Index: 10, Term: 4}, at(12), 5, false},
	} {
		others := map[string]peer.Status{"n1": {LastEntry: at(12), FirstUncommitted: c.uncommitted}, "n2": {LastEntry: c.follower}}
		if got := termMayEndAt(c.last, others, c.voters); got != c.want {
			t.Errorf("%s: termMayEndAt = %t, want %t", name, got, c.want)
		}
	}
}
