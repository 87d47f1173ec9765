package cluster

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

func TestAutomaticFloorFollowsTheClock(t *testing.T) {
	simulateInParallel(t, testAutomaticFloorFollowsTheClock)
}
func testAutomaticFloorFollowsTheClock(t *testing.T) {
	clock := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	c := startCluster(t, 3, func(i int, c *Config) {
		c.AutoFloor = true
		// The clocks are within a minute of each other.
		c.Now = func() time.Time { return clock.Add(time.Duration(i) * 20 * time.Second) }
	})
	n := c.leader()
	// Held until grants start, one second after the floor.
	l := c.mustAcquire(c.follower(), "a", time.Minute)
	floor := n.Status().Floor
	if low, high := lease.AutoFloor(clock.Unix()), lease.AutoFloor(clock.Unix()+40); floor < low || floor > high || l.Token != floor+1 {
		t.Errorf("floor %d, token %d; want %d to %d and one more", floor, l.Token, low, high)
	}
	if info := n.machine.Info(); info.GrantsFrom < 1000 || info.Now < info.GrantsFrom {
		t.Errorf("granted at %d ms, and grants start at %d ms", info.Now, info.GrantsFrom)
	}
}

// The clocks were correct when the cluster formed, but are wrong when the first leader computes the floor. It waits
// until they are set, and so do requests.
func TestNoFloorFromAWrongClock(t *testing.T) { simulateInParallel(t, testNoFloorFromAWrongClock) }
func testNoFloorFromAWrongClock(t *testing.T) {
	right := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	var wrong, mend atomic.Bool
	c := openCluster(t, 3, func(i int, c *Config) {
		c.AutoFloor = true
		c.Now = func() time.Time {
			if i == 0 || !wrong.Load() || mend.Load() {
				return right
			}
			return right.Add(time.Duration(i) * time.Hour)
		}
		c.hooks.committed = func(*flight) { wrong.CompareAndSwap(false, true) } // the lead entry
	})
	var asked *Node
	c.eventually("a node lacks nothing but the floor", func() bool {
		for _, n := range c.running() {
			if err := n.Ready(); err != nil && strings.Contains(err.Error(), "no token floor") {
				asked = n
			}
		}
		return asked != nil
	})
	granted := make(chan error, 1)
	go func() {
		_, err := asked.Acquire(c.context(), acquire("a", "h", time.Minute))
		granted <- err
	}()
	c.eventually("the leader holds the request", func() bool {
		for _, n := range c.running() {
			if e := n.proposer.Load(); e != nil {
				e.queue.mu.Lock()
				held := len(e.queue.held)
				e.queue.mu.Unlock()
				return held == 1
			}
		}
		return false
	})
	for _, n := range c.running() {
		if n.machine.Info().FloorSet {
			t.Fatal("a floor from clocks that disagree")
		}
	}
	mend.Store(true)
	if err := <-granted; err != nil {
		t.Error(err)
	}
	c.waitReady(c.names...)
}

// The floor never comes from an unset clock, and never exceeds the last possible token.
func TestChooseFloorStaysWithinValidTokens(t *testing.T) {
	t.Parallel()
	n := newNode(Config{AutoFloor: true})
	for _, wrong := range []time.Time{time.Unix(0, 0), time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)} {
		n.cfg.Now = func() time.Time { return wrong }
		if floor, err := n.chooseFloor(); err == nil || !strings.HasPrefix(err.Error(), "--token-floor") {
			t.Errorf("at %v: %+v, %v", wrong, floor, err)
		}
	}
	n.cfg.AutoFloor, n.cfg.TokenFloor = false, 41
	floor, err := n.chooseFloor()
	if err != nil || floor.Floor != 41 || floor.Delay != 0 || floor.Generation == (lease.Generation{}) {
		t.Errorf("%+v, %v", floor, err)
	}
}

// A queue that is full of requests waiting for the floor must not make the leader give up setting it.
func TestFloorIsNotGivenUp(t *testing.T) { simulateInParallel(t, testFloorIsNotGivenUp) }
func testFloorIsNotGivenUp(t *testing.T) {
	p := newNode(Config{TokenFloor: 5}).newProposer(1)
	p.queue.weight = fullQueue
	done := make(chan struct{})
	go func() {
		defer close(done)
		p.setFloor()
	}()
	<-p.queue.wake
	if calls := p.queue.take(); len(calls) != 0 {
		t.Fatal("the full queue admitted the floor")
	}
	p.queue.mu.Lock()
	p.queue.weight = 0
	p.queue.mu.Unlock()
	select {
	case <-p.queue.wake:
	case <-done:
		t.Fatal("the leader gave up after one refusal")
	}
	calls := p.queue.take()
	if len(calls) != 1 {
		t.Fatalf("%d calls are queued, want only the floor", len(calls))
	}
	calls[0].finish(outcomeDone)
	<-done
}

// A floor can never be lowered, so a node with a wrong clock must not choose it.
func TestWrongClockRaisesNothing(t *testing.T) { simulateInParallel(t, testWrongClockRaisesNothing) }
func testWrongClockRaisesNothing(t *testing.T) {
	var ahead atomic.Int64
	c := startCluster(t, 3, func(i int, config *Config) {
		if i == 1 {
			config.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		}
	})
	backup := c.backup(c.leader(), false)
	before := c.leader().machine.Info().Floor
	for _, wrong := range []time.Duration{-365 * 24 * time.Hour, 57 * 365 * 24 * time.Hour} {
		ahead.Store(int64(wrong))
		for _, name := range c.names { // each notices that the clocks differ
			var e *lease.Error
			if _, err := c.node(name).Restore(c.context(), bytes.NewReader(backup), lease.RestoreRequest{}); !errors.As(err, &e) || e.Code != lease.CodeRefused || !strings.Contains(e.Detail, "clock") {
				t.Errorf("restore through %s: %v", name, err)
			}
			if _, err := c.node(name).RaiseFloor(c.context(), lease.FloorRequest{AtLeast: 800_000_000_000_000}); !errors.As(err, &e) || e.Field != "at_least" {
				t.Errorf("raise through %s: %v", name, err)
			}
		}
	}
	if after := c.leader().machine.Info().Floor; after != before {
		t.Errorf("%d, then %d", before, after)
	}
}

// The floor can be raised through any node. Requests during the pause are held, not refused. Waiters are granted when
// grants resume, with tokens above the floor.
func TestRaiseFloorHoldsRequestsDuringThePause(t *testing.T) {
	simulateInParallel(t, testRaiseFloorHoldsRequestsDuringThePause)
}
func testRaiseFloorHoldsRequestsDuringThePause(t *testing.T) {
	c := startCluster(t, 3, nil)
	held := c.mustAcquire(c.leader(), "a", time.Minute)
	waiter, _ := c.join(c.follower(), patient("a", "w", time.Minute))
	raised := make(chan error, 1)
	mark := held.Token + 1_000_000
	hold := make(chan struct{})
	go func() {
		<-hold
		f, err := c.follower().RaiseFloor(c.context(), lease.FloorRequest{AtLeast: mark})
		if err == nil && (f.Floor != mark || f.LastToken < mark || f.Held != 0) {
			t.Errorf("%+v", f)
		}
		raised <- err
	}()
	close(hold)
	c.eventually("the floor is raised", func() bool { return c.leader().machine.Info().Floor == mark })
	c.released(c.leader(), held) // nothing is granted yet
	other := c.mustAcquire(c.follower(), "b", time.Minute)
	values, err := c.follower().Next(c.context(), lease.NextRequest{Name: "s", Count: 1})
	if err != nil || values.First <= mark || other.Token <= mark {
		t.Errorf("%+v, %v; token %d", values, err, other.Token)
	}
	if err := <-raised; err != nil {
		t.Error(err)
	}
	if l := c.granted(waiter); l.Token <= mark {
		t.Errorf("%+v", l)
	}
	// A floor that is already reached changes nothing.
	before := c.leader().machine.Info()
	if f, err := c.leader().RaiseFloor(c.context(), lease.FloorRequest{AtLeast: mark - 1}); err != nil || f.Floor != mark || before.Floor != mark {
		t.Errorf("%+v, %v", f, err)
	}
	// A much higher floor is refused without force.
	far := lease.AutoFloor(time.Now().Unix()) + lease.MaxRaise + lease.TokensPerSecond*60
	var e *lease.Error
	if _, err := c.leader().RaiseFloor(c.context(), lease.FloorRequest{AtLeast: far}); !errors.As(err, &e) || e.Field != "at_least" || !strings.Contains(e.Procedure, "never be lowered") {
		t.Errorf("%v", err)
	}
	if f, err := c.leader().RaiseFloor(c.context(), lease.FloorRequest{AtLeast: far, Force: true}); err != nil || f.Floor != far {
		t.Errorf("%+v, %v", f, err)
	}
	if l := c.mustAcquire(c.leader(), "c", time.Minute); l.Token != far+1 {
		t.Errorf("%+v", l)
	}
}
