package cluster

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

func fromPool(holder string, wait time.Duration) lease.AcquireRequest {
	r := patient("p", holder, wait)
	r.Limit = 2
	return r
}

func startPoolCluster(t *testing.T) *testCluster {
	c := startCluster(t, 3, nil)
	c.eventually("the newest level", func() bool { return c.leader().machine.Info().Level == fsm.NewestLevel })
	return c
}

func TestPoolSurvivesTheLeader(t *testing.T) { simulateInParallel(t, testPoolSurvivesTheLeader) }
func testPoolSurvivesTheLeader(t *testing.T) {
	c := startPoolCluster(t)
	old := c.leader().cfg.NodeID
	n := c.node(c.others(old)[0])
	results := make(chan answered, 6)
	for i := range cap(results) {
		go func() {
			l, err := c.running()[i%3].Acquire(c.context(), withKey(fromPool("h", 0), fmt.Sprint(i)))
			results <- answered{l, err}
		}()
	}
	held := map[string]lease.Lease{}
	for range cap(results) {
		r := <-results
		if r.err == nil && held[r.lease.Resource].Token == 0 {
			held[r.lease.Resource] = r.lease
		} else if !errors.Is(r.err, lease.ErrLeaseHeld) {
			t.Fatalf("got %+v, %v", r.lease, r.err)
		}
	}
	if len(held) != 2 {
		t.Fatalf("%d holders with a limit of 2", len(held))
	}

	_, cancel := c.join(n, fromPool("cancelled", time.Hour))
	first, _ := c.join(n, withKey(fromPool("first", 20*time.Second), "k"))
	second, _ := c.join(n, withKey(fromPool("second", 20*time.Second), "l"))
	cancel()
	c.eventually("the cancelled waiter has left", func() bool { return len(c.queue("p")) == 2 })
	if q, _, err := n.GetQueue(c.context(), "p", false); err != nil || len(q) != 2 || q[0].Limit != 2 {
		t.Errorf("the queue is %+v, %v", q, err)
	}
	c.kill(old)
	c.released(n, held["p/1"])
	granted := c.granted(first)
	again, err := n.Acquire(c.context(), withKey(fromPool("first", 0), "k"))
	if granted.Resource != "p/1" || err != nil || again.Resource != "p/1" || again.Token != granted.Token {
		t.Errorf("got %+v, and then %+v, %v", granted, again, err)
	}
	c.released(n, held["p/0"])
	if l := c.granted(second); l.Resource != "p/0" {
		t.Errorf("got %+v", l)
	}
	c.start(old)
	c.waitReady(c.names...)
}

func TestMinHoldSurvivesTheLeader(t *testing.T) {
	heavy(t)
	simulateInParallel(t, testMinHoldSurvivesTheLeader)
}
func testMinHoldSurvivesTheLeader(t *testing.T) {
	c := startPoolCluster(t)
	old := c.leader().cfg.NodeID
	n := c.node(c.others(old)[0])
	r := withKey(patient("job", "h", 0), "first")
	r.MinHold = 20 * time.Second
	begun := time.Now()
	l, err := n.Acquire(c.context(), r)
	if err != nil {
		t.Fatal(err)
	}
	c.released(n, l)
	c.kill(old)
	c.leader()
	_, err = n.Acquire(c.context(), withKey(r, "second"))
	if e, ok := errors.AsType[*lease.Error](err); !ok || e.Reason != lease.ReasonMinHold || e.Remaining <= 0 {
		t.Fatalf("got %v, want a minimum hold", err)
	}
	c.eventually("the hold ends", func() bool {
		_, err := n.Acquire(c.context(), acquire("job", "next", time.Minute))
		time.Sleep(100 * time.Millisecond) // simulated
		return err == nil
	})
	if took := time.Since(begun); took < r.MinHold {
		t.Errorf("granted again after %v", took)
	}
	c.start(old)
	c.waitReady(c.names...)
}
