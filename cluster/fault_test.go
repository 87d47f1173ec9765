package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// isolate cuts a node off, and waits until the others have another leader.
func (c *testCluster) isolate(name string) *Node {
	c.Helper()
	c.net.isolate(name, c.others(name)...)
	return c.otherLeader(name)
}

// heal ends all partitions and waits until the running nodes agree on a leader. Readiness alone is not enough: a
// node stays ready for a while in its old term.
func (c *testCluster) heal() {
	c.Helper()
	c.net.healAll()
	c.eventually("all nodes follow one leader", func() bool {
		view := c.leader().leader.current()
		for _, n := range c.running() {
			if !n.leader.current().same(view) || n.Ready() != nil {
				return false
			}
		}
		return true
	})
}

// otherLeader waits until a node other than the named one leads.
func (c *testCluster) otherLeader(name string) *Node {
	c.Helper()
	var leads *Node
	c.eventually("another leader than "+name, func() bool {
		for _, n := range c.running() {
			if l := n.leader.current(); n.cfg.NodeID != name && l.self && n.Ready() == nil {
				leads = n
				return true
			}
		}
		return false
	})
	return leads
}

// The leader is killed while 32 clients acquire one name. One is granted, and the others get lease-held or an unknown
// outcome.
func TestAcquireWhileTheLeaderIsKilled(t *testing.T) {
	simulateInParallel(t, testAcquireWhileTheLeaderIsKilled)
}
func testAcquireWhileTheLeaderIsKilled(t *testing.T) {
	c := startCluster(t, 3, nil)
	leader := c.leader()
	entered := make(chan struct{})
	var granted, held, unknown, started atomic.Int32
	var clients sync.WaitGroup
	ctx := c.context()
	nodes := c.running()
	for i := range 32 {
		n := nodes[i%len(nodes)]
		clients.Go(func() {
			if started.Add(1) == 16 {
				close(entered)
			}
			_, err := n.Acquire(ctx, acquire("a", fmt.Sprint(i), time.Minute))
			switch {
			case err == nil:
				granted.Add(1)
			case errors.Is(err, lease.ErrLeaseHeld):
				held.Add(1)
			case errors.Is(err, lease.ErrOutcomeUnknown), errors.Is(err, lease.ErrNoLeader) && n == leader:
				unknown.Add(1)
			default:
				t.Errorf("client %d: %v", i, err)
			}
		})
	}
	<-entered
	c.kill(leader.cfg.NodeID)
	clients.Wait()
	if granted.Load() > 1 || granted.Load() == 0 && unknown.Load() == 0 {
		t.Errorf("%d were granted, %d held, %d unknown", granted.Load(), held.Load(), unknown.Load())
	}
	if _, _, err := c.leader().GetLease(ctx, "a", false); err != nil {
		t.Errorf("nobody holds it: %v", err)
	}
}

func TestGrantOutlivesTheLeader(t *testing.T) { simulateInParallel(t, testGrantOutlivesTheLeader) }
func testGrantOutlivesTheLeader(t *testing.T) {
	c := startCluster(t, 3, nil)
	leader := c.leader()
	l := c.mustAcquire(leader, "a", time.Minute)
	c.kill(leader.cfg.NodeID)
	got, _, err := c.leader().GetLease(c.context(), "a", false)
	if err != nil || got.Token != l.Token {
		t.Errorf("%+v became %+v, %v", l, got, err)
	}
}

// A partitioned leader expires, renews and grants nothing, and serves no linearizable read.
func TestCutOffLeader(t *testing.T) { simulateInParallel(t, testCutOffLeader) }
func testCutOffLeader(t *testing.T) {
	c := startCluster(t, 3, func(_ int, c *Config) { c.LeaderWait = time.Second })
	old := c.leader()
	ctx := c.context()
	l := c.mustAcquire(old, "a", time.Second)
	c.net.isolate(old.cfg.NodeID, c.others(old.cfg.NodeID)...)

	type outcome struct {
		what string
		err  error
	}
	outcomes := make(chan outcome, 3)
	go func() {
		_, _, err := old.GetLease(ctx, "a", false)
		outcomes <- outcome{"read", err}
	}()
	go func() {
		_, err := old.Renew(ctx, lease.RenewRequest{Resource: "a", Token: l.Token, TTL: time.Hour})
		outcomes <- outcome{"renewal", err}
	}()
	go func() {
		_, err := old.Acquire(ctx, acquire("b", "h", time.Hour))
		outcomes <- outcome{"acquire", err}
	}()
	fresh := c.otherLeader(old.cfg.NodeID)
	c.eventually("the lease ends with the new leader", func() bool {
		_, _, err := fresh.GetLease(ctx, "a", false)
		return errors.Is(err, lease.ErrNotHeld)
	})
	taken := c.mustAcquire(fresh, "a", time.Minute)
	for range 3 {
		o := <-outcomes
		if o.err == nil || applied(o.err) == "" {
			t.Errorf("the %s through the cut off leader: %v", o.what, o.err)
		}
	}
	stale, age, err := old.GetLease(ctx, "a", true)
	if err == nil && stale.Token != l.Token || age == 0 {
		t.Errorf("a stale read at the cut off node: %+v, age %v, %v", stale, age, err)
	}
	c.heal()
	got, _, err := old.GetLease(ctx, "a", false)
	if err != nil || got.Token != taken.Token {
		t.Errorf("after the heal: %+v, %v", got, err)
	}
	if _, _, err := old.GetLease(ctx, "b", false); !errors.Is(err, lease.ErrNotHeld) {
		t.Errorf("the acquire of the cut off leader: %v", err)
	}
}

// The leader dies between commit and response. The follower retries with the next leader, and finds its first attempt's
// lease with the same token. A retried release is found in the history.
func TestLeaderDiesBeforeItResponds(t *testing.T) {
	simulateInParallel(t, testLeaderDiesBeforeItResponds)
}
func testLeaderDiesBeforeItResponds(t *testing.T) {
	var stuck atomic.Pointer[chan struct{}] // if set, the leader blocks after the commit
	reached := make(chan struct{}, 1)
	c := startCluster(t, 3, func(_ int, config *Config) {
		var tick atomic.Bool
		config.hooks.stamped = func(commands int) { tick.Store(commands == 0) }
		config.hooks.committed = func(*flight) {
			if release := stuck.Load(); release != nil && !tick.Load() {
				select {
				case reached <- struct{}{}:
					<-*release
				default:
				}
			}
		}
	})
	ctx := c.context()
	for _, what := range []string{"acquire", "release"} {
		old, follower := c.leader(), c.follower()
		held := c.mustAcquire(follower, "held-"+what, time.Minute)
		release := make(chan struct{})
		type outcome struct {
			lease lease.Lease
			err   error
		}
		done := make(chan outcome, 1)
		stuck.Store(&release)
		go func() {
			var o outcome
			if what == "acquire" {
				o.lease, o.err = follower.Acquire(ctx, acquire("a", "h", time.Minute))
			} else {
				o.err = follower.Release(ctx, lease.ReleaseRequest{Resource: held.Resource, Token: held.Token})
			}
			done <- o
		}()
		<-reached
		stuck.Store(nil)
		c.isolate(old.cfg.NodeID)
		o := <-done
		if what == "acquire" {
			// The commit preceded the block, so token held+1 was issued, once.
			if o.err != nil || o.lease.Token != held.Token+1 {
				t.Errorf("acquire: %+v, %v", o.lease, o.err)
			}
		} else if o.err != nil {
			t.Errorf("release: %v", o.err)
		}
		close(release)
		c.heal()
	}
}

// A release whose entry was lost in a leader change is retried with the next leader.
func TestReleaseIsSentAgain(t *testing.T) { simulateInParallel(t, testReleaseIsSentAgain) }
func testReleaseIsSentAgain(t *testing.T) {
	stamped := make(chan struct{}, 1)
	var armed atomic.Bool
	c := startCluster(t, 3, func(_ int, c *Config) {
		c.hooks.stamped = func(commands int) {
			if commands > 0 && armed.CompareAndSwap(true, false) {
				stamped <- struct{}{}
			}
		}
	})
	old := c.leader()
	name := old.cfg.NodeID
	l := c.mustAcquire(old, "a", time.Minute)
	c.net.isolate(name, c.others(name)...)
	done := make(chan error, 1)
	armed.Store(true)
	go func() { done <- old.Release(c.context(), lease.ReleaseRequest{Resource: "a", Token: l.Token}) }()
	<-stamped
	c.otherLeader(name)
	c.net.healAll()
	if err := <-done; err != nil {
		t.Errorf("release: %v", err)
	}
	if got, _, err := c.leader().GetLease(c.context(), "a", false); !errors.Is(err, lease.ErrNotHeld) {
		t.Errorf("%+v, %v", got, err)
	}
}

// A lease expires even if no leader lasts.
func TestLeaseExpiresDespiteElections(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testLeaseExpiresDespiteElections)
}
func testLeaseExpiresDespiteElections(t *testing.T) {
	c := startCluster(t, 3, nil)
	ctx := c.context()
	c.mustAcquire(c.leader(), "a", 5*time.Second)
	elections := 0
	for {
		leader := c.leader()
		_, _, err := leader.GetLease(ctx, "a", false)
		if errors.Is(err, lease.ErrNotHeld) {
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("the lease lives on after %d elections", elections)
		}
		// Each leader stays for a few hundred milliseconds, until time has advanced a little.
		from := leader.machine.Info().Now
		c.eventually("time goes on", func() bool {
			return leader.machine.Info().Now >= from+200 || leader.machine.Info().Leases == 0 || !leader.leader.current().self
		})
		if leader.TransferLeadership(ctx) == nil {
			elections++
		}
	}
	if elections < 2 {
		t.Errorf("only %d elections", elections)
	}
}

func TestRemainingAfterAnElection(t *testing.T) { simulateInParallel(t, testRemainingAfterAnElection) }
func testRemainingAfterAnElection(t *testing.T) {
	c := startCluster(t, 3, nil)
	ttl := 30 * time.Second
	c.mustAcquire(c.leader(), "a", ttl)
	for range 3 {
		if err := c.leader().TransferLeadership(c.context()); err != nil {
			continue
		}
		for _, n := range c.running() {
			l, _, err := n.GetLease(c.context(), "a", false)
			if err != nil || l.Remaining < 0 || l.Remaining > ttl {
				t.Errorf("%s: %+v, %v", n.cfg.NodeID, l, err)
			}
		}
	}
}

// A lease expires without any traffic, not early, and at most a second late.
func TestLeaseExpiresWithoutTraffic(t *testing.T) {
	simulateInParallel(t, testLeaseExpiresWithoutTraffic)
}
func testLeaseExpiresWithoutTraffic(t *testing.T) {
	c := startCluster(t, 3, nil)
	n := c.leader()
	before := time.Now()
	l := c.mustAcquire(c.follower(), "a", time.Second)
	c.eventually("the lease ends on every node", func() bool {
		for _, n := range c.running() {
			if info := n.machine.Info(); info.LastToken != l.Token || info.Leases != 0 {
				return false
			}
		}
		return true
	})
	if lived := time.Since(before); lived < time.Second || lived > 2*time.Second {
		t.Errorf("a lease with a TTL of 1s lived for %v, want 1s to 2s", lived)
	}
	// After that, no more entries are written.
	index := n.machine.Info().Index
	c.eventually("a status round has passed", func() bool {
		_, ago, ok := n.peers.Latest(c.others(n.cfg.NodeID)[0])
		return ok && ago < 500*time.Millisecond
	})
	if now := n.machine.Info().Index; now != index {
		t.Errorf("an idle cluster wrote entries %d to %d", index+1, now)
	}
}

// When wall clocks jump, no lease expires early or late, and tokens still increase by one.
func TestWallClocksDoNotMatter(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testWallClocksDoNotMatter)
}
func testWallClocksDoNotMatter(t *testing.T) {
	var offset [3]atomic.Int64
	c := startCluster(t, 3, func(i int, c *Config) {
		c.Now = func() time.Time { return time.Now().Add(time.Duration(offset[i].Load())) }
	})
	ctx := c.context()
	long := c.mustAcquire(c.leader(), "long", time.Hour)
	last := long.Token
	for _, step := range []time.Duration{time.Hour, -time.Hour, 365 * 24 * time.Hour, 0} {
		for i := range offset {
			if i < 2 || step == 0 {
				offset[i].Store(int64(step))
			}
		}
		short := c.mustAcquire(c.follower(), "short", time.Second)
		if short.Token != last+1 {
			t.Errorf("token %d after %d", short.Token, last)
		}
		last = short.Token
		got, _, err := c.leader().GetLease(ctx, "long", false)
		if err != nil || got.Token != long.Token || got.Remaining > time.Hour || got.Remaining < 58*time.Minute {
			t.Errorf("clocks %v off: %+v, %v", step, got, err)
		}
		c.eventually("the short lease ends", func() bool {
			_, _, err := c.leader().GetLease(ctx, "short", false)
			return errors.Is(err, lease.ErrNotHeld)
		})
		if err := c.leader().TransferLeadership(ctx); err != nil {
			t.Fatalf("leadership did not move to a node with another clock: %v", err)
		}
	}
}

// One node of three is killed, and holders that renew at a third of their TTL
// lose nothing.
func TestHoldersSurviveTheDeathOfANode(t *testing.T) {
	simulateInParallel(t, testHoldersSurviveTheDeathOfANode)
}
func testHoldersSurviveTheDeathOfANode(t *testing.T) {
	c := startCluster(t, 3, nil)
	ctx, cancel := context.WithCancel(c.context())
	defer cancel()
	const ttl = 6 * time.Second
	var holders sync.WaitGroup
	var renewals atomic.Int32
	victim := c.leader().cfg.NodeID
	nodes := c.running()
	for i := range 6 {
		n := nodes[i%3]
		if n.cfg.NodeID == victim {
			n = nodes[(i+1)%3] // its client goes to another node
		}
		name := fmt.Sprintf("a/%d", i)
		l := c.mustAcquire(n, name, ttl)
		holders.Go(func() {
			tick := time.NewTicker(ttl / 12)
			defer tick.Stop()
			for {
				select {
				case <-tick.C:
				case <-ctx.Done():
					return
				}
				_, err := n.Renew(ctx, lease.RenewRequest{Resource: name, Token: l.Token})
				if err != nil && ctx.Err() == nil {
					t.Errorf("%s: %v", name, err)
					return
				}
				renewals.Add(1)
			}
		})
	}
	c.kill(victim)
	fresh := c.leader()
	after := renewals.Load() + 6*12 // a TTL and more
	c.eventually("renewals go on", func() bool { return renewals.Load() >= after || t.Failed() })
	cancel()
	holders.Wait()
	if leases, _, _, err := fresh.ListLeases(c.context(), lease.Page{Limit: 100}, false); err != nil || len(leases) != 6 {
		t.Errorf("%d leases, %v", len(leases), err)
	}
}

// No listing shows an expired lease.
func TestListsShowNoEndedLease(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testListsShowNoEndedLease)
}
func testListsShowNoEndedLease(t *testing.T) {
	c := startCluster(t, 3, nil)
	ctx := c.context()
	begun := time.Now()
	for i := range 30 {
		c.mustAcquire(c.follower(), fmt.Sprintf("a/%d", i), time.Second)
	}
	granted := time.Now()
	for alive := true; alive; {
		alive = false
		for _, n := range c.running() {
			asked := time.Now()
			leases, _, _, err := n.ListLeases(ctx, lease.Page{Limit: 100}, false)
			if err != nil {
				t.Fatal(err)
			}
			for _, l := range leases {
				if l.Remaining < 0 || l.Remaining > l.TTL {
					t.Fatalf("%s shows %+v", n.cfg.NodeID, l)
				}
			}
			alive = alive || len(leases) > 0
			if len(leases) < 30 && asked.Sub(begun) < 900*time.Millisecond && time.Since(begun) < time.Second {
				t.Fatalf("%s shows %d leases before their time", n.cfg.NodeID, len(leases))
			}
		}
		if time.Since(granted) > nodetest.Timeout {
			t.Fatal("leases do not end")
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Without a quorum, every write gets a response in bounded time, and stale reads work.
func TestNoQuorumRefusesWritesInBoundedTime(t *testing.T) {
	simulateInParallel(t, testNoQuorumRefusesWritesInBoundedTime)
}
func testNoQuorumRefusesWritesInBoundedTime(t *testing.T) {
	c := startCluster(t, 3, func(_ int, c *Config) { c.LeaderWait = 500 * time.Millisecond })
	left := c.follower()
	ctx := c.context()
	l := c.mustAcquire(left, "a", time.Minute)
	c.eventually("the follower has it", func() bool { return left.machine.Info().Leases == 1 })
	for _, name := range c.others(left.cfg.NodeID) {
		c.kill(name)
	}
	for what, do := range map[string]func() error{
		"acquire": func() error { _, err := left.Acquire(ctx, acquire("b", "h", time.Minute)); return err },
		"renew": func() error {
			_, err := left.Renew(ctx, lease.RenewRequest{Resource: "a", Token: l.Token})
			return err
		},
		"release": func() error {
			return left.Release(ctx, lease.ReleaseRequest{Resource: "a", Token: l.Token})
		},
		"next": func() error { _, err := left.Next(ctx, lease.NextRequest{Name: "s", Count: 1}); return err },
		"read": func() error { _, _, err := left.GetLease(ctx, "a", false); return err },
	} {
		err := do()
		var e *lease.Error
		if !errors.As(err, &e) || e.RetryAfter <= 0 ||
			!(e.Code == lease.CodeNoLeader && e.Applied == lease.AppliedNo || e.Code == lease.CodeOutcomeUnknown && e.Applied == lease.AppliedUnknown) {
			t.Errorf("%s: %#v", what, err)
		}
	}
	got, age, err := left.GetLease(ctx, "a", true)
	if err != nil || got.Token != l.Token || age <= 0 {
		t.Errorf("stale read: %+v, age %v, %v", got, age, err)
	}
	time.Sleep(time.Millisecond)
	_, later, _ := left.GetLease(ctx, "a", true)
	if later <= age {
		t.Errorf("the age fell from %v to %v without a leader", age, later)
	}
	c.eventually("the node is not ready", func() bool { return left.Ready() != nil })
}

// A node that forwards to a non-leader is refused. The request takes no second hop, does not spin, and fails in bounded
// time.
func TestForwardingToANonLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, func(_ int, c *Config) { c.LeaderWait = 500 * time.Millisecond })
	leader := c.leader()
	var followers []*Node
	for _, n := range c.running() {
		if n != leader {
			followers = append(followers, n)
		}
	}
	mistaken, other := followers[0], followers[1]
	mistaken.leader.mu.Lock() // stops its updates; holding a mutex would stop simulated time
	right := mistaken.leader.current()
	before := leader.machine.Info().Index
	for _, wrong := range []*leaderView{
		{id: other.serverID, node: other.cfg.NodeID, addr: other.network.Addr(), term: right.term},
		{id: leader.serverID, node: leader.cfg.NodeID, addr: leader.network.Addr(), term: right.term + 1},
	} {
		wrong.changed = make(chan struct{})
		mistaken.leader.view.Store(wrong)
		_, err := mistaken.Acquire(c.context(), acquire("a", "h", time.Minute))
		if !errors.Is(err, lease.ErrNoLeader) || applied(err) != lease.AppliedNo || !strings.Contains(err.Error(), "the leader, "+wrong.node+", is not accepting requests") {
			t.Errorf("sent to %s at %s for term %d: %v", wrong.node, wrong.addr, wrong.term, err)
		}
	}
	if after := leader.machine.Info().Index; after != before {
		t.Errorf("entries %d to %d were written", before+1, after)
	}
	// If the leader's address is wrong, the node dials the configured one.
	mistaken.leader.view.Store(&leaderView{id: leader.serverID, node: leader.cfg.NodeID, addr: other.network.Addr(), term: right.term, changed: make(chan struct{})})
	c.mustAcquire(mistaken, "a", time.Minute)
	mistaken.leader.view.Store(right)
	mistaken.leader.mu.Unlock()
}

// The first read on a fresh leader sees the last acknowledged write.
func TestFirstReadOnAFreshLeader(t *testing.T) { simulateInParallel(t, testFirstReadOnAFreshLeader) }
func testFirstReadOnAFreshLeader(t *testing.T) {
	c := startCluster(t, 3, nil)
	for i := range 5 {
		old := c.leader()
		l := c.mustAcquire(old, fmt.Sprintf("a/%d", i), time.Minute)
		var fresh *Node
		if i%2 == 0 {
			fresh = c.isolate(old.cfg.NodeID)
		} else if old.TransferLeadership(c.context()) == nil {
			fresh = c.otherLeader(old.cfg.NodeID)
		} else {
			continue
		}
		got, _, err := fresh.GetLease(c.context(), l.Resource, false)
		if err != nil || got.Token != l.Token {
			t.Errorf("%+v is %+v, %v", l, got, err)
		}
		c.heal()
	}
}

// A node's disk is replaced under its old name, and the only other node with the last grant dies. The new node does not
// vote, so no token is issued twice.
func TestDiskIsReplacedAndTheLeaderDies(t *testing.T) {
	simulateInParallel(t, testDiskIsReplacedAndTheLeaderDies)
}
func testDiskIsReplacedAndTheLeaderDies(t *testing.T) {
	c := startCluster(t, 3, func(_ int, c *Config) { c.LeaderWait = 500 * time.Millisecond })
	n1 := c.leader()
	others := c.others(n1.cfg.NodeID)
	n2, n3 := others[0], others[1]
	c.kill(n3) // does not get the grant
	l := c.mustAcquire(n1, "a", time.Minute)
	c.kill(n2)
	if err := os.RemoveAll(c.config(n2).DataDir); err != nil {
		t.Fatal(err)
	}
	replaced := c.start(n2)
	select {
	case <-replaced.Done():
		if replaced.Err() == nil {
			t.Error("it does not say why it ends")
		}
	case <-time.After(nodetest.Timeout):
		t.Error("the replaced node goes on")
	}
	c.kill(n1.cfg.NodeID)
	c.start(n3)
	if _, err := c.node(n3).Acquire(c.context(), acquire("b", "h", time.Minute)); err == nil {
		t.Error("granted by one old node and a replaced one")
	}
	c.kill(n2)
	c.start(n1.cfg.NodeID)
	c.waitReady(n3, n1.cfg.NodeID)
	if next := c.mustAcquire(c.node(n3), "b", time.Minute); next.Token <= l.Token {
		t.Errorf("token %d after %d", next.Token, l.Token)
	}
}

// The proposer is paused between stamping and proposing, while its node loses and regains leadership. The entry is
// stored but changes nothing, not even the time, and its request is not applied.
func TestPausedBetweenStampingAndProposing(t *testing.T) {
	simulateInParallel(t, testPausedBetweenStampingAndProposing)
}
func testPausedBetweenStampingAndProposing(t *testing.T) {
	var paused atomic.Pointer[Node] // the node whose next entry is held
	reached := make(chan uint64, 1)
	release := make(chan struct{})
	c := startCluster(t, 3, func(i int, config *Config) {
		id := config.NodeID
		config.hooks.stamped = func(int) {
			n := paused.Load()
			if n != nil && n.cfg.NodeID == id && paused.CompareAndSwap(n, nil) {
				reached <- n.raft.Load().CurrentTerm()
				<-release
			}
		}
	})
	n := c.leader()
	ctx := c.context()
	paused.Store(n)
	stuck := newCall(request{kind: callWrite})
	stuck.data = fsm.AppendCommand(nil, fsm.Acquire{Resources: []string{"a"}, Holder: "h", TTL: 60_000, Request: lease.RequestID{1}})
	if !n.proposer.Load().queue.add(stuck) {
		t.Fatal("the leader does not take it")
	}
	term := <-reached
	// Lose leadership, and regain it.
	other := c.isolate(n.cfg.NodeID)
	if r, err := other.Next(ctx, lease.NextRequest{Name: "s", Count: 1}); err != nil || r.Last != 1 {
		t.Fatal(r, err)
	}
	c.heal()
	if err := other.MoveLeader(ctx, n.cfg.NodeID); err != nil {
		t.Fatal(err)
	}
	if now := n.raft.Load().CurrentTerm(); now <= term {
		t.Fatalf("term %d after term %d", now, term)
	}
	if err := n.await(ctx, n.raft.Load().Barrier(0)); err != nil { // it may lack the commit of the other's last entry
		t.Fatal(err)
	}
	// The paused entry goes first. Nothing is alive, so only the new term's two lead entries follow it.
	before, last := n.machine.Info(), n.raft.Load().LastIndex()
	close(release)
	<-stuck.done
	if stuck.outcome != outcomeNotApplied {
		t.Errorf("fate %d", stuck.outcome)
	}
	c.waitReady(n.cfg.NodeID)
	after := n.machine.Info()
	if after.Index != last+3 {
		t.Errorf("entry %d became %d: the paused entry was not stored", last, after.Index)
	}
	after.Index, after.Digest, after.Position = before.Index, before.Digest, before.Position
	if after != before {
		t.Errorf("%+v became %+v", before, after)
	}
	if l := c.mustAcquire(n, "a", time.Minute); l.Token != 1 {
		t.Errorf("the first token is %d", l.Token)
	}
}

// A follower's response waits in the socket of a paused leader. Under another leader the resource changes holders. A
// linearizable read on the old leader must then return the new holder or an error.
func TestResponseFromBeforeTheRead(t *testing.T) {
	simulateInParallel(t, testResponseFromBeforeTheRead)
}
func testResponseFromBeforeTheRead(t *testing.T) {
	c := startCluster(t, 3, func(_ int, c *Config) { c.LeaderWait = 300 * time.Millisecond })
	old := c.leader()
	name := old.cfg.NodeID
	l := c.mustAcquire(old, "a", time.Minute)
	// Delay the other nodes' responses from now on.
	for _, o := range c.others(name) {
		c.net.drop(o, name)
	}
	fresh := c.otherLeader(name)
	if err := fresh.Release(c.context(), lease.ReleaseRequest{Resource: "a", Token: l.Token}); err != nil {
		t.Fatal(err)
	}
	taken := c.mustAcquire(fresh, "a", time.Minute)
	results := make(chan lease.Lease, 50)
	var reads sync.WaitGroup
	for i := range 50 {
		reads.Go(func() {
			got, _, err := old.GetLease(c.context(), "a", false)
			if err == nil {
				results <- got
			}
		})
		if i == 25 {
			c.net.healAll() // the delayed responses arrive
		}
	}
	reads.Wait()
	close(results)
	for got := range results {
		if got.Token != taken.Token {
			t.Errorf("a read that began after %+v was granted saw %+v", taken, got)
		}
	}
}

// Writers and readers run on all nodes while leadership rotates. Sequence values are distinct and rise in real time,
// and a read sees every value that was acknowledged before it began.
func TestLinearizableUnderChangesOfLeader(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testLinearizableUnderChangesOfLeader)
}
func testLinearizableUnderChangesOfLeader(t *testing.T) {
	c := startCluster(t, 3, nil)
	rounds := 5
	if os.Getenv("HIGHWATER_SOAK") != "" {
		rounds = 100
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var acked atomic.Int64 // the largest value that was acknowledged
	type ack struct {
		at    time.Time
		value lease.Token
	}
	type staleRead struct {
		began time.Time
		age   time.Duration
		last  lease.Token
	}
	var mu sync.Mutex
	seen := make(map[lease.Token]bool)
	var acks []ack // in chronological order
	var reads []staleRead
	var traffic sync.WaitGroup
	for i := range 6 {
		n := c.running()[i%3]
		traffic.Go(func() {
			for sleep(ctx, rand.N(40*time.Millisecond)) {
				before := acked.Load()
				r, err := n.Next(ctx, lease.NextRequest{Name: "s", Count: 1})
				if err != nil {
					continue
				}
				if int64(r.First) <= before {
					t.Errorf("%d was issued after %d had been", r.First, before)
				}
				mu.Lock()
				if seen[r.First] {
					t.Errorf("%d was issued twice", r.First)
				}
				seen[r.First] = true
				acks = append(acks, ack{time.Now(), r.First})
				mu.Unlock()
				for {
					high := acked.Load()
					if int64(r.First) <= high || acked.CompareAndSwap(high, int64(r.First)) {
						break
					}
				}
			}
		})
		traffic.Go(func() {
			for sleep(ctx, rand.N(40*time.Millisecond)) {
				before := acked.Load()
				s, _, err := n.GetSequence(ctx, "s", false)
				if err == nil && int64(s.Last) < before || before > 0 && errors.Is(err, lease.ErrSequenceUnknown) {
					t.Errorf("a read saw %+v, %v, when %d had been acknowledged", s, err, before)
				}
				// A stale read must be no older than it reports. That is checked at the end.
				read := staleRead{began: time.Now()}
				s, read.age, err = n.GetSequence(ctx, "s", true)
				read.last = s.Last
				if err == nil && read.age < nodetest.Timeout {
					mu.Lock()
					reads = append(reads, read)
					mu.Unlock()
				}
			}
		})
	}
	for i := range rounds {
		leader := c.leader()
		from := acked.Load()
		switch i % 3 {
		case 0:
			leader.TransferLeadership(ctx)
		case 1:
			c.isolate(leader.cfg.NodeID)
			c.net.healAll()
		case 2:
			for _, o := range c.others(leader.cfg.NodeID) {
				c.net.sever(leader.cfg.NodeID, o)
			}
		}
		c.eventually("writes go on", func() bool { return acked.Load() > from+50 || t.Failed() })
	}
	cancel()
	traffic.Wait()
	highest := make([]lease.Token, len(acks)) // the running maximum
	for i, a := range acks {
		highest[i] = a.value
		if i > 0 {
			highest[i] = max(a.value, highest[i-1])
		}
	}
	for _, r := range reads {
		as := r.began.Add(-r.age)
		n, _ := slices.BinarySearchFunc(acks, as, func(a ack, t time.Time) int { return a.at.Compare(t) })
		if n > 0 && highest[n-1] > r.last {
			t.Fatalf("a stale read of age %v saw %d, and %d had been acknowledged before", r.age, r.last, highest[n-1])
		}
	}
	t.Logf("%d values, %d stale reads", len(acks), len(reads))
}

// A stale read sees everything that was acknowledged longer ago than its reported age.
func TestStaleReadsKnowTheirAge(t *testing.T) { simulateInParallel(t, testStaleReadsKnowTheirAge) }
func testStaleReadsKnowTheirAge(t *testing.T) {
	c := startCluster(t, 3, nil)
	leader := c.leader()
	for _, n := range c.running() {
		c.eventually("a small age at "+n.cfg.NodeID, func() bool {
			_, _, age, err := n.ListLeases(c.context(), lease.Page{Limit: 1}, true)
			return err == nil && age < time.Second
		})
	}
	// A node that receives no more entries reports a growing age, although it heard from its leader recently.
	follower := c.follower()
	c.net.drop(leader.cfg.NodeID, follower.cfg.NodeID)
	l := c.mustAcquire(leader, "a", time.Minute)
	granted := time.Now()
	for range 100 {
		time.Sleep(10 * time.Millisecond)
		since := time.Since(granted)
		_, age, err := follower.GetLease(c.context(), "a", true)
		if err == nil {
			t.Fatalf("a node that gets nothing has %+v", l)
		}
		if age < since {
			t.Fatalf("%v after the grant, a state without it says that it is %v old", since, age)
		}
	}
}

// A cancelled request returns at once, wherever it waits.
func TestCanceledRequestsReturn(t *testing.T) { simulateInParallel(t, testCanceledRequestsReturn) }
func testCanceledRequestsReturn(t *testing.T) {
	c := startCluster(t, 3, nil)
	leader := c.leader()
	ctx, cancel := context.WithCancel(context.Background())
	c.net.isolate(leader.cfg.NodeID, c.others(leader.cfg.NodeID)...)
	var returned sync.WaitGroup
	for _, n := range c.running() {
		returned.Go(func() {
			if _, err := n.Acquire(ctx, acquire("a", "h", time.Minute)); !errors.Is(err, context.Canceled) {
				t.Errorf("%s: %v", n.cfg.NodeID, err)
			}
		})
	}
	time.Sleep(time.Millisecond) // in simulated time, this returns once every request is blocked
	canceled := time.Now()
	cancel()
	returned.Wait()
	if took := time.Since(canceled); took > 0 {
		t.Errorf("the requests returned %v after they were canceled", took)
	}
}
