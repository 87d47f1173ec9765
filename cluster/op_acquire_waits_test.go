package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

func patient(resource, holder string, wait time.Duration) lease.AcquireRequest {
	r := acquire(resource, holder, time.Minute)
	r.Wait = wait
	return r
}

func withKey(r lease.AcquireRequest, key string) lease.AcquireRequest {
	r.Key = lease.Key{Text: key, Payload: [16]byte{1}}
	return r
}

type answered struct {
	lease lease.Lease
	err   error
}

// join starts a waiting acquire, and returns once it is queued. It returns the channel of the result, and a function
// that disconnects the client.
func (c *testCluster) join(n *Node, r lease.AcquireRequest) (<-chan answered, context.CancelFunc) {
	c.Helper()
	before := c.queue(r.Resource)
	ctx, cancel := context.WithCancel(c.context())
	c.Cleanup(cancel)
	done := make(chan answered, 1)
	go func() {
		l, err := n.Acquire(ctx, r)
		done <- answered{l, err}
	}()
	c.eventually(r.Holder+" waits", func() bool {
		now := c.queue(r.Resource)
		return len(now) == len(before)+1 && now[len(before)] == r.Holder
	})
	return done, cancel
}

// queue returns the holders that wait for a resource.
func (c *testCluster) queue(resource string) []string {
	c.Helper()
	waiters, _, err := c.leader().GetQueue(c.context(), resource, false)
	if err != nil {
		c.Fatal(err)
	}
	holders := []string{}
	for _, w := range waiters {
		holders = append(holders, w.Holder)
	}
	return holders
}

func (c *testCluster) released(n *Node, l lease.Lease) {
	c.Helper()
	if err := n.Release(c.context(), lease.ReleaseRequest{Resource: l.Resource, Token: l.Token}); err != nil {
		c.Fatal(err)
	}
}

func (c *testCluster) granted(done <-chan answered) lease.Lease {
	c.Helper()
	select {
	case o := <-done:
		if o.err != nil || o.lease.Token == 0 {
			c.Fatalf("%+v, %v", o.lease, o.err)
		}
		return o.lease
	case <-c.context().Done():
		c.Fatal("nobody is granted")
		return lease.Lease{}
	}
}

// Waiters are served in order across all nodes and a leader change. Each release wakes one.
func TestQueueAcrossNodes(t *testing.T) { simulateInParallel(t, testQueueAcrossNodes) }
func testQueueAcrossNodes(t *testing.T) {
	c := startCluster(t, 3, nil)
	held := c.mustAcquire(c.leader(), "a", time.Minute)
	var all []<-chan answered
	for i := range 6 {
		done, _ := c.join(c.node(c.names[i%3]), patient("a", fmt.Sprint("w", i), time.Minute))
		all = append(all, done)
	}
	if err := c.leader().TransferLeadership(c.context()); err != nil {
		t.Fatal(err)
	}
	for i, done := range all {
		c.released(c.leader(), held)
		next := c.granted(done)
		if next.Token <= held.Token || next.Holder != fmt.Sprint("w", i) || next.Waited <= 0 || next.Remaining != time.Minute {
			t.Errorf("waiter %d got %+v after %+v", i, next, held)
		}
		held = next
		for _, other := range all[i+1:] {
			if len(other) > 0 {
				t.Fatalf("waiter %d woke more than one", i)
			}
		}
	}
}

// A wait that times out is refused with its duration.
func TestWaitTimesOut(t *testing.T) { simulateInParallel(t, testWaitTimesOut) }
func testWaitTimesOut(t *testing.T) {
	c := startCluster(t, 3, nil)
	c.mustAcquire(c.leader(), "a", time.Minute)
	for _, key := range []string{"", "k"} {
		_, err := c.follower().Acquire(c.context(), withKey(patient("a", "w", 50*time.Millisecond), key))
		var e *lease.Error
		if !errors.As(err, &e) || e.Code != lease.CodeLeaseHeld || e.Reason != lease.ReasonHeld || e.Waited < 50*time.Millisecond || e.CurrentToken != 1 {
			t.Errorf("%+v", err)
		}
	}
	if q := c.queue("a"); len(q) != 0 {
		t.Errorf("%v still wait", q)
	}
}

// A client that disconnects leaves the queue at once, and the next is granted. One with an idempotency key keeps its
// position for a while.
func TestDisconnectedClientLeavesTheQueue(t *testing.T) {
	simulateInParallel(t, testDisconnectedClientLeavesTheQueue)
}
func testDisconnectedClientLeavesTheQueue(t *testing.T) {
	c := startCluster(t, 3, nil)
	from, err := c.leader().Position()
	if err != nil {
		t.Fatal(err)
	}
	held := c.mustAcquire(c.leader(), "a", time.Minute)
	_, keyedGone := c.join(c.follower(), withKey(patient("a", "keyed", time.Minute), "k"))
	first, gone := c.join(c.follower(), patient("a", "first", time.Minute))
	second, _ := c.join(c.follower(), patient("a", "second", time.Minute))
	keyedGone()
	gone()
	if o := <-first; !errors.Is(o.err, context.Canceled) {
		t.Errorf("%+v", o)
	}
	c.eventually("the clients' places are gone", func() bool { return len(c.queue("a")) == 1 })
	left, _, _, err := c.leader().Events(from, "", []lease.EventType{lease.EventLeft}, 10)
	if err != nil || len(left) != 2 || left[0].Holder != "first" || left[1].Holder != "keyed" || left[0].Reason != "abandoned" {
		t.Errorf("%+v, %v", left, err)
	}
	c.released(c.leader(), held)
	if l := c.granted(second); l.Holder != "second" {
		t.Errorf("%+v", l)
	}
}

// Clients that disconnect at the moment of their grants leave nothing behind.
func TestClientsDisconnectDuringTheirGrants(t *testing.T) {
	simulateInParallel(t, testClientsDisconnectDuringTheirGrants)
}
func testClientsDisconnectDuringTheirGrants(t *testing.T) {
	c := startCluster(t, 3, nil)
	leader, follower := c.leader(), c.follower()
	for i := range 40 {
		name := fmt.Sprint("a", i)
		held := c.mustAcquire(leader, name, time.Minute)
		done, gone := c.join(follower, patient(name, "w", time.Minute))
		var both sync.WaitGroup
		both.Go(func() { // from before the release reaches the leader until after the grant is delivered
			time.Sleep(time.Duration(i) * 15 * time.Microsecond)
			gone()
		})
		both.Go(func() { c.released(leader, held) })
		both.Wait()
		if o := <-done; o.err == nil {
			c.released(follower, o.lease)
		}
	}
	c.eventually("everything is free", func() bool {
		i := leader.machine.Info()
		return i.Waiters == 0 && i.Leases == 0
	})
}

// A client disconnects while its node knows no leader, and is granted meanwhile. The grant is abandoned once there is a
// leader, however long that takes.
func TestClientDisconnectsWithoutALeader(t *testing.T) {
	simulateInParallel(t, testClientDisconnectsWithoutALeader)
}
func testClientDisconnectsWithoutALeader(t *testing.T) {
	c := startCluster(t, 3, func(_ int, config *Config) { config.LeaderWait = 100 * time.Millisecond })
	held := c.mustAcquire(c.leader(), "a", time.Hour)
	away := c.follower()
	r := patient("a", "w", time.Hour)
	r.TTL = time.Hour
	first, gone := c.join(away, r)
	others := c.others(away.cfg.NodeID)
	c.net.isolate(away.cfg.NodeID, others...)
	c.released(c.leader(), held)
	c.eventually("it knows no leader", func() bool { return !away.leader.current().known() })
	gone()
	<-first
	// By now the node has tried to abandon it.
	if _, err := away.Acquire(c.context(), acquire("b", "x", time.Minute)); !errors.Is(err, lease.ErrNoLeader) {
		t.Errorf("%v", err)
	}
	c.net.healAll()
	c.eventually("the grant is given up", func() bool {
		_, _, err := c.leader().GetLease(c.context(), "a", false)
		return errors.Is(err, lease.ErrNotHeld)
	})
}

// A client was granted while its node was partitioned, and got an unknown outcome. Without an idempotency key it cannot
// retrieve the grant, so the node abandons that when it is back.
func TestUnknownGrantIsAbandoned(t *testing.T) { simulateInParallel(t, testUnknownGrantIsAbandoned) }
func testUnknownGrantIsAbandoned(t *testing.T) {
	c := startCluster(t, 3, nil)
	held := c.mustAcquire(c.leader(), "a", time.Hour)
	away := c.follower()
	r := patient("a", "w", 3*time.Second)
	r.TTL = time.Hour
	waits, _ := c.join(away, r)
	c.net.isolate(away.cfg.NodeID, c.others(away.cfg.NodeID)...)
	c.released(c.leader(), held)
	if got, _, err := c.leader().GetLease(c.context(), "a", false); err != nil || got.Holder != "w" {
		t.Fatalf("%+v, %v", got, err)
	}
	if o := <-waits; !errors.Is(o.err, lease.ErrOutcomeUnknown) {
		t.Errorf("%+v", o)
	}
	c.net.healAll()
	c.eventually("the grant is given up", func() bool {
		_, _, err := c.leader().GetLease(c.context(), "a", false)
		return errors.Is(err, lease.ErrNotHeld)
	})
}

// The response that a request is queued is lost, and its node is partitioned until the wait or the resulting lease has
// ended. The node's retry queues again, and that duplicate must be gone before the client gets a response.
func TestDuplicateWaiterIsAbandoned(t *testing.T) {
	simulateInParallel(t, testDuplicateWaiterIsAbandoned)
}
func testDuplicateWaiterIsAbandoned(t *testing.T) {
	for _, granted := range []bool{false, true} {
		c := startCluster(t, 3, nil)
		held := c.mustAcquire(c.leader(), "a", time.Hour)
		leader, away := c.leader(), c.follower()
		lost := make(chan struct{})
		leader.cfg.hooks.committed = func(*flight) {
			select {
			case <-lost:
			default:
				if leader.machine.Info().Waiters == 1 {
					c.net.isolate(away.cfg.NodeID, c.others(away.cfg.NodeID)...)
					away.forwardClient.mu.Lock()
					defer away.forwardClient.mu.Unlock()
					away.forwardClient.conn.close()
					close(lost)
				}
			}
		}
		r := patient("a", "w", time.Second)
		r.TTL = lease.MinTTL
		answer := make(chan answered, 1)
		go func() {
			l, err := away.Acquire(c.context(), r)
			answer <- answered{l, err}
		}()
		<-lost
		if granted {
			c.released(leader, held)
		}
		c.eventually("the wait is over, and the lease", func() bool {
			i := leader.machine.Info()
			return i.Waiters == 0 && (!granted || i.Leases == 0)
		})
		if granted {
			c.mustAcquire(leader, "a", time.Hour)
		}
		c.net.healAll()
		if o := <-answer; !granted && !errors.Is(o.err, lease.ErrOutcomeUnknown) || granted && o.err == nil && o.lease.Token != held.Token+1 {
			t.Errorf("%+v", o)
		}
		if q := c.queue("a"); len(q) != 0 {
			t.Errorf("%v still wait", q)
		}
	}
}

// A disconnected client with an idempotency key keeps its position for a retry through any node, and loses it without
// one. After a retry, abandoning the first attempt changes nothing.
func TestPositionIsKeptForARetry(t *testing.T) { simulateInParallel(t, testPositionIsKeptForARetry) }
func testPositionIsKeptForARetry(t *testing.T) {
	c := startCluster(t, 3, nil)
	held := c.mustAcquire(c.leader(), "a", time.Minute)
	r := withKey(patient("a", "w", time.Minute), "k")
	first, gone := c.join(c.node("n1"), r)
	behind, _ := c.join(c.node("n2"), patient("a", "behind", time.Minute))
	gone()
	<-first
	second := make(chan answered, 1)
	go func() {
		l, err := c.node("n3").Acquire(c.context(), r)
		second <- answered{l, err}
	}()
	c.eventually("the repeat has the place", func() bool {
		waiters, _, err := c.leader().GetQueue(c.context(), "a", false)
		return err == nil && len(waiters) == 2 && waiters[0].Holder == "w" && waiters[0].Node == "n3"
	})
	// The first node abandons its attempt after the grace period.
	c.eventually("the first node has forgotten it", func() bool { return len(c.node("n1").waits.ids()) == 0 })
	c.released(c.leader(), held)
	l := c.granted(second)
	// The same request gets the same grant, and a different payload is refused.
	again, err := c.node("n2").Acquire(c.context(), r)
	if err != nil || again.Token != l.Token || !again.Replayed {
		t.Errorf("%+v, %v", again, err)
	}
	other := r
	other.Key.Payload[0]++
	if _, err := c.node("n2").Acquire(c.context(), other); !errors.Is(err, lease.ErrMismatch) {
		t.Errorf("%v", err)
	}
	// After the lease has ended, a retry gets the reason.
	c.released(c.leader(), l)
	var lost *lease.Error
	if _, err := c.node("n1").Acquire(c.context(), r); !errors.As(err, &lost) || lost.Code != lease.CodeLeaseLost || lost.Reason != lease.ReasonReleased {
		t.Errorf("%v", err)
	}
	c.granted(behind)

	// Without a retry, the position is lost.
	_, gone = c.join(c.node("n1"), withKey(patient("a", "lost", time.Minute), "k2"))
	gone()
	c.eventually("the place is given up", func() bool { return len(c.queue("a")) == 0 })
}

// By default, a wait gets a response before a proxy's usual idle timeout of one minute.
func TestWaitsAreShorterThanIdleLimits(t *testing.T) {
	t.Parallel()
	if d := (Config{}).withDefaults().MaxWait; d <= 0 || d > 55*time.Second {
		t.Errorf("%v", d)
	}
}

// After --max-wait, a request with an idempotency key gets wait-again, and its retry keeps the position. One without a
// key gets lease-held.
func TestWaitAgainKeepsThePosition(t *testing.T) {
	simulateInParallel(t, testWaitAgainKeepsThePosition)
}
func testWaitAgainKeepsThePosition(t *testing.T) {
	c := startCluster(t, 3, func(_ int, config *Config) { config.MaxWait = time.Second })
	held := c.mustAcquire(c.leader(), "a", time.Minute)
	r := withKey(patient("a", "w", time.Minute), "k")
	var e *lease.Error
	_, err := c.node("n1").Acquire(c.context(), r)
	if !errors.As(err, &e) || e.Reason != lease.ReasonWaitAgain || e.Position != 1 || e.Waited < time.Second || e.CurrentToken != held.Token || e.QueueLength != 1 {
		t.Fatalf("%+v", err)
	}
	_, err = c.node("n1").Acquire(c.context(), patient("a", "other", time.Minute))
	if !errors.As(err, &e) || e.Reason != lease.ReasonHeld || e.Waited < time.Second {
		t.Errorf("%+v", err)
	}
	done := make(chan answered, 1)
	go func() {
		l, err := c.node("n2").Acquire(c.context(), r)
		done <- answered{l, err}
	}()
	c.eventually("the repeat has the place", func() bool {
		waiters, _, err := c.leader().GetQueue(c.context(), "a", false)
		return err == nil && len(waiters) == 1 && waiters[0].Node == "n2"
	})
	c.released(c.leader(), held)
	if l := c.granted(done); l.Waited < 2*time.Second {
		t.Errorf("%+v", l)
	}
}

// A dead node's waiters leave the queue, and the next is granted. A client that was granted earlier keeps its lease,
// because no node saw it disconnect.
func TestDeadNodesWaitersLeaveTheQueue(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testDeadNodesWaitersLeaveTheQueue)
}
func testDeadNodesWaitersLeaveTheQueue(t *testing.T) {
	c := startCluster(t, 3, nil)
	dead := c.follower()
	alive := c.leader()
	held := c.mustAcquire(alive, "a", time.Minute)
	for i := range 50 {
		c.join(dead, patient("a", fmt.Sprint("dead", i), time.Hour))
	}
	next, _ := c.join(alive, patient("a", "next", time.Hour))
	c.kill(dead.cfg.NodeID)
	c.released(alive, held)
	held, _, err := alive.GetLease(c.context(), "a", false)
	if err != nil || held.Holder != "dead0" {
		t.Fatalf("%+v, %v", held, err)
	}
	c.eventually("the dead node's waiters leave", func() bool { return len(c.queue("a")) == 1 })
	c.released(alive, held) // it is still live
	if l := c.granted(next); l.Holder != "next" {
		t.Errorf("%+v", l)
	}
	c.start(dead.cfg.NodeID)
	c.waitReady(c.names...)
}

// The leader dies while all nodes have waiters. Those on the other nodes keep their order.
func TestQueueSurvivesTheLeader(t *testing.T) { simulateInParallel(t, testQueueSurvivesTheLeader) }
func testQueueSurvivesTheLeader(t *testing.T) {
	c := startCluster(t, 3, nil)
	old := c.leader()
	others := c.others(old.cfg.NodeID)
	held := c.mustAcquire(c.node(others[0]), "a", time.Minute)
	var all []<-chan answered
	for i := range 10 {
		done, _ := c.join(c.node(others[i%2]), patient("a", fmt.Sprint("w", i), time.Minute))
		all = append(all, done)
	}
	c.kill(old.cfg.NodeID)
	for i, done := range all {
		c.released(c.node(others[0]), held)
		held = c.granted(done)
		if held.Holder != fmt.Sprint("w", i) {
			t.Errorf("waiter %d: %+v", i, held)
		}
	}
	c.start(old.cfg.NodeID)
	c.waitReady(c.names...)
}

// A waiter's session ends while it is queued, or at the moment of its grant.
func TestWaitEndsWithItsSession(t *testing.T) { simulateInParallel(t, testWaitEndsWithItsSession) }
func testWaitEndsWithItsSession(t *testing.T) {
	c := startCluster(t, 3, nil)
	n := c.follower()
	on, err := n.CreateSession(c.context(), lease.CreateSessionRequest{Holder: "s", TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	held := c.mustAcquire(n, "a", time.Minute)
	r := patient("a", "s", time.Minute)
	r.TTL, r.Session = 0, on.ID
	done, _ := c.join(n, r)
	if _, err := c.leader().EndSession(c.context(), lease.EndSessionRequest{Session: on.ID}); err != nil {
		t.Fatal(err)
	}
	if o := <-done; !errors.Is(o.err, lease.ErrSessionLost) {
		t.Errorf("%+v", o)
	}
	c.released(n, held)
	if _, _, err := n.GetLease(c.context(), "a", false); !errors.Is(err, lease.ErrNotHeld) {
		t.Errorf("%v", err)
	}
}

// Retrying a revocation with its idempotency key does not end the next holder's lease.
func TestRetriedRevocationSparesTheNextHolder(t *testing.T) {
	simulateInParallel(t, testRetriedRevocationSparesTheNextHolder)
}
func testRetriedRevocationSparesTheNextHolder(t *testing.T) {
	c := startCluster(t, 3, nil)
	n := c.follower()
	held := c.mustAcquire(n, "a", time.Minute)
	next, _ := c.join(n, patient("a", "next", time.Minute))
	r := lease.RevokeRequest{Resource: "a", Key: lease.Key{Text: "k"}}
	for _, again := range []bool{false, true} {
		if token, replayed, err := n.Revoke(c.context(), r); err != nil || token != held.Token || replayed != again {
			t.Errorf("%d, %v, %v", token, replayed, err)
		}
	}
	l := c.granted(next)
	if got, _, err := n.GetLease(c.context(), "a", false); err != nil || got.Token != l.Token {
		t.Errorf("%+v, %v", got, err)
	}
}

// Authority time continues under any leader while only a lock delay is live, so that the delay ends.
func TestLockDelayEnds(t *testing.T) { simulateInParallel(t, testLockDelayEnds) }
func testLockDelayEnds(t *testing.T) {
	c := startCluster(t, 3, nil)
	r := acquire("a", "h", time.Minute)
	r.LockDelay = 2 * time.Second
	l, err := c.leader().Acquire(c.context(), r)
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.leader().Revoke(c.context(), lease.RevokeRequest{Resource: "a", Token: l.Token}); err != nil {
		t.Fatal(err)
	}
	revoked := c.leader().machine.Info().Now
	var e *lease.Error
	if _, err := c.leader().Acquire(c.context(), acquire("a", "i", time.Minute)); !errors.As(err, &e) || e.Reason != lease.ReasonLockDelay || e.Remaining <= 0 || e.Remaining > 2*time.Second {
		t.Errorf("%+v", err)
	}
	// From here on there are no requests.
	for now := revoked; now <= revoked+2000; {
		if err := c.leader().TransferLeadership(c.context()); err != nil {
			t.Fatal(err)
		}
		before := now
		c.eventually("time goes on", func() bool {
			now = c.leader().machine.Info().Now
			return now > min(before+100, revoked+2000)
		})
	}
	c.mustAcquire(c.follower(), "a", time.Minute)
}

// A node that shuts down responds to its waiters. Those with an idempotency key keep their position for another node.
func TestWaitsEndWithTheNode(t *testing.T) { simulateInParallel(t, testWaitsEndWithTheNode) }
func testWaitsEndWithTheNode(t *testing.T) {
	c := startCluster(t, 3, nil)
	c.mustAcquire(c.leader(), "a", time.Minute)
	n := c.follower()
	keyed, _ := c.join(n, withKey(patient("a", "keyed", time.Minute), "k"))
	plain, _ := c.join(n, patient("a", "plain", time.Minute))
	n.EndWaits()
	var e *lease.Error
	if o := <-keyed; !errors.As(o.err, &e) || e.Reason != lease.ReasonWaitAgain {
		t.Errorf("%+v", o)
	}
	if o := <-plain; !errors.Is(o.err, lease.ErrNoLeader) || applied(o.err) != lease.AppliedNo {
		t.Errorf("Acquire without a key returned %v, want no-leader with applied: no", o.err)
	}
	if q := c.queue("a"); len(q) != 1 || q[0] != "keyed" {
		t.Errorf("%v", q)
	}
}

// A node that shuts down abandons a wait that was granted at the same moment, and does not report that lease as held.
func TestGrantWhileTheNodeStops(t *testing.T) { simulateInParallel(t, testGrantWhileTheNodeStops) }
func testGrantWhileTheNodeStops(t *testing.T) {
	c := startCluster(t, 3, nil)
	held := c.mustAcquire(c.leader(), "a", time.Minute)
	n, id := c.follower(), lease.RequestID{1}
	w := n.waits.add(id)
	if _, err := n.write(c.context(),
		fsm.Acquire{Request: id, Resources: []string{"a"}, Holder: "w", TTL: 60_000, Wait: 60_000, Node: n.cfg.NodeID}); err != nil {
		t.Fatal(err)
	}
	c.released(c.leader(), held)
	r, err := n.leaveQueue(c.context(), w)
	if err != nil || r.Err == nil || r.Err.Reason != lease.ReasonAbandoned {
		t.Errorf("%+v, %v", r, err)
	}
	c.mustAcquire(c.leader(), "a", time.Minute)
}

// A wait gets its result even if the entry that settled it reaches the node in a snapshot.
func TestWaitEndsInASnapshot(t *testing.T) {
	t.Parallel()
	n := newNode(Config{})
	lost := n.waits.add(lease.RequestID{1})
	lost.queued.Store(true)
	under := n.waits.add(lease.RequestID{2}) // not known to be queued
	n.waits.resync(n.machine)
	if r := <-lost.ended; r.Err == nil || r.Err.Code != lease.CodeOutcomeUnknown {
		t.Errorf("%+v", r)
	}
	if len(under.ended) > 0 {
		t.Error("a request that is on its way was answered")
	}
}

// Keepalives are counted in rounds, so that a paused leader does not mistake its own pause for other nodes' silence.
func TestUnclaimedWaitersAreCountedInRounds(t *testing.T) {
	t.Parallel()
	c := keepalives{seen: map[lease.RequestID]int{}}
	waiting := []fsm.Request{{ID: lease.RequestID{1}}, {ID: lease.RequestID{2}}, {ID: lease.RequestID{3}}}
	for round := range maxMissedKeepalives + 1 {
		if ids := c.missed(waiting, []lease.RequestID{{3}}); len(ids) != 0 {
			t.Fatalf("round %d: %v", round, ids)
		}
		c.record(append(make([]byte, 0, 16), append([]byte{1}, make([]byte, 15)...)...))
	}
	if ids := c.missed(waiting, []lease.RequestID{{3}}); len(ids) != 1 || ids[0] != (lease.RequestID{2}) {
		t.Errorf("%v", ids)
	}
	c.missed(nil, nil)
	if len(c.seen) != 0 {
		t.Error("the dead are remembered")
	}
}

// Every node serves the same events, and a stream can resume from an ID.
func TestEventsAreTheSameOnEveryNode(t *testing.T) {
	simulateInParallel(t, testEventsAreTheSameOnEveryNode)
}
func testEventsAreTheSameOnEveryNode(t *testing.T) {
	c := startCluster(t, 3, nil)
	from, err := c.node("n1").Position()
	if err != nil {
		t.Fatal(err)
	}
	held := c.mustAcquire(c.leader(), "a/1", time.Minute)
	c.mustAcquire(c.leader(), "b", time.Minute)
	done, _ := c.join(c.follower(), patient("a/1", "w", time.Minute))
	c.released(c.leader(), held)
	next := c.granted(done)
	want := []string{"granted 1", "queued 0", fmt.Sprint("released 1 by ", next.Token), fmt.Sprint("granted ", next.Token)}
	for _, name := range c.names {
		var got []string
		after := from
		for len(got) < len(want) {
			events, at, more, err := c.node(name).Events(after, "a/", nil, 1)
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range events {
				text := fmt.Sprint(e.Type, " ", e.Token)
				if e.SupersededBy != 0 {
					text += fmt.Sprint(" by ", e.SupersededBy)
				}
				got = append(got, text)
			}
			after = at
			if len(got) < len(want) {
				select {
				case <-more:
				case <-c.context().Done():
					t.Fatalf("%s has only %v", name, got)
				}
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
		if events, _, _, err := c.node(name).Events(from, "", []lease.EventType{lease.EventReleased}, 10); err != nil || len(events) != 1 {
			t.Errorf("%s: %v, %v", name, events, err)
		}
		if _, _, _, err := c.node(name).Events(lease.EventID{Generation: lease.Generation{1}}, "", nil, 10); !errors.Is(err, lease.ErrEventsGone) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A node that was down catches up from a snapshot. Its event streams resume after their last event, its waiters get
// their results, and it gets the new configuration.
func TestEventsOverAnInstalledSnapshot(t *testing.T) {
	simulateInParallel(t, testEventsOverAnInstalledSnapshot)
}
func testEventsOverAnInstalledSnapshot(t *testing.T) {
	c := startCluster(t, 3, nil)
	away := c.follower()
	held := c.mustAcquire(c.leader(), "a", time.Hour)
	waiter, _ := c.join(away, patient("a", "w", time.Hour))
	after, err := away.Position()
	if err != nil {
		t.Fatal(err)
	}
	c.net.isolate(away.cfg.NodeID, c.others(away.cfg.NodeID)...)
	leader := c.leader()
	c.released(leader, held)
	var want []string
	for i := range 30 {
		name := fmt.Sprint("b", i)
		l := c.mustAcquire(leader, name, time.Hour)
		want = append(want, fmt.Sprint(name, l.Token))
	}
	// Truncate the log so far that the other node needs a snapshot.
	leader.snapshots.pending.Store(100 * snapshotBytes)
	c.mustAcquire(leader, "c", time.Hour)
	c.eventually("a snapshot", func() bool {
		first, err := leader.store.Log.FirstIndex()
		return err == nil && first > 10
	})
	configured := away.membership.committed().Index
	away.membership.config.Store(member.Configuration{}) // it must come from the snapshot
	c.net.healAll()

	var got []string
	for len(got) < len(want) {
		events, next, more, err := away.Events(after, "b", []lease.EventType{lease.EventGranted}, 7)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range events {
			got = append(got, fmt.Sprint(e.Resource, e.Token))
		}
		after = next
		if len(got) < len(want) {
			select {
			case <-more:
			case <-c.context().Done():
				t.Fatalf("only %v", got)
			}
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	if meta, err := away.store.NewestSnapshot(); err != nil || meta == nil {
		t.Errorf("there was no snapshot; %v", err)
	}
	if away.membership.committed().Index != configured {
		t.Errorf("the configuration is that of entry %d, want %d", away.membership.committed().Index, configured)
	}
	// It was either unclaimed for too long, or granted and abandoned. Both give a result.
	select {
	case <-waiter:
	case <-c.context().Done():
		t.Error("who waits there is not told")
	}
}

// A batch is one entry. Its operations run in order, and succeed or fail separately.
func TestBatchRunsInOrderAsOneEntry(t *testing.T) {
	simulateInParallel(t, testBatchRunsInOrderAsOneEntry)
}
func testBatchRunsInOrderAsOneEntry(t *testing.T) {
	c := startCluster(t, 3, nil)
	n := c.follower()
	r := lease.BatchRequest{Key: lease.Key{Text: "k"}, Operations: []lease.Operation{
		{Acquire: &lease.AcquireRequest{Resource: "a", Holder: "h", TTL: time.Minute}},
		{Acquire: &lease.AcquireRequest{Resource: "a", Holder: "i", TTL: time.Minute}},
		{Renew: &lease.RenewRequest{Resource: "a", Token: 1}},
		{Next: &lease.NextRequest{Name: "s", Count: 3}},
		{Release: &lease.ReleaseRequest{Resource: "a", Token: 1}},
	}}
	for round := range 2 {
		got, err := n.Batch(c.context(), r)
		if err != nil || len(got) != 5 {
			t.Fatal(got, err)
		}
		if round == 0 && got[0].Lease.Token != 1 || round == 1 && (got[0].Err == nil || got[0].Err.Reason != lease.ReasonReleased) {
			t.Errorf("%+v", got[0])
		}
		if got[1].Err == nil || got[1].Err.Code != lease.CodeLeaseHeld || got[3].Range.Last != got[3].Range.First+2 || got[3].Range.Replayed != (round == 1) || got[4].Err != nil {
			t.Errorf("%+v", got)
		}
	}
	var e *lease.Error
	r.Operations[4].Release.Token = 0
	if _, err := n.Batch(c.context(), r); !errors.As(err, &e) || e.Field != "operations[4].token" {
		t.Errorf("%v", err)
	}
}

// A grant of several resources can be renewed under any of their names, and the response has that name.
func TestRenewedByAnotherName(t *testing.T) { simulateInParallel(t, testRenewedByAnotherName) }
func testRenewedByAnotherName(t *testing.T) {
	c := startCluster(t, 1, nil)
	n := c.leader()
	r := acquire("a", "h", time.Minute)
	r.With = []string{"b"}
	held, err := n.Acquire(c.context(), r)
	if err != nil {
		t.Fatal(err)
	}
	renew := lease.RenewRequest{Resource: "b", Token: held.Token}
	if l, err := n.Renew(c.context(), renew); err != nil || l.Resource != "b" || l.Token != held.Token {
		t.Errorf("%+v, %v", l, err)
	}
	batch := lease.BatchRequest{Operations: []lease.Operation{{Renew: &renew}}, Key: lease.Key{Text: "k"}}
	for range 2 { // also on a retry
		if all, err := n.Batch(c.context(), batch); err != nil || all[0].Lease.Resource != "b" || all[0].Lease.Token != held.Token {
			t.Errorf("%+v, %v", all, err)
		}
	}
}

func TestGrantReachesAFollowerBeforeItsEntry(t *testing.T) {
	simulateInParallel(t, testGrantReachesAFollowerBeforeItsEntry)
}
func testGrantReachesAFollowerBeforeItsEntry(t *testing.T) {
	c := startCluster(t, 3, nil)
	leader, follower := c.leader(), c.follower()
	held := c.mustAcquire(leader, "a", time.Hour)
	waiting, _ := c.join(follower, patient("a", "w", time.Hour))
	c.slowDisk(follower.cfg.NodeID, func() time.Duration { return time.Hour })
	defer c.slowDisk(follower.cfg.NodeID, nil)
	c.released(leader, held)
	if got := c.granted(waiting); got.Holder != "w" || got.Token <= follower.machine.Info().LastToken {
		t.Errorf("%+v", got)
	}
}

func TestWaitThatCannotLeaveTheQueueHasAnUnknownOutcome(t *testing.T) {
	simulateInParallel(t, testWaitThatCannotLeaveTheQueueHasAnUnknownOutcome)
}

func testWaitThatCannotLeaveTheQueueHasAnUnknownOutcome(t *testing.T) {
	c := startCluster(t, 3, func(_ int, c *Config) { c.LeaderWait = 3 * time.Second })
	n, ctx := c.follower(), c.context()
	c.mustAcquire(n, "a", time.Hour)
	done := make(chan error, 1)
	go func() {
		r := acquire("a", "waiter", time.Minute)
		r.Wait = time.Minute
		_, err := n.Acquire(ctx, r)
		done <- err
	}()
	c.eventually("the request is queued", func() bool { return n.machine.Info().Waiters == 1 })
	for _, name := range c.others(n.cfg.NodeID) {
		c.kill(name)
	}
	c.eventually("no leader is known", func() bool { return !n.leader.current().known() })
	n.EndWaits()
	if err := <-done; !errors.Is(err, lease.ErrOutcomeUnknown) {
		t.Errorf("got %v, but the request is still queued", err)
	}
}
