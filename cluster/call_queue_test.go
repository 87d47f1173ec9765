package cluster

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// fullQueue is a weight at which the queue refuses calls of every size.
const fullQueue = 1 << 30

// An entry takes queued calls up to its size limit. Calls that were held until grants start then come first.
func TestQueueBatchesHoldsAndRefuses(t *testing.T) {
	e := newNode(Config{}).newProposer(1)
	size := maxEntry / 4
	var added []*call
	for i := range 10 {
		c := &call{kind: callWrite, grants: i%2 == 0, data: make([]byte, size), done: make(chan struct{}, 1)}
		added = append(added, c)
		e.queue.add(c)
	}
	if got := e.queue.take(); len(got) != 4 || got[0] != added[1] || got[3] != added[7] {
		t.Fatalf("%d calls", len(got))
	}
	e.queue.release()
	later := &call{kind: callWrite, grants: true, done: make(chan struct{}, 1)}
	e.queue.add(later)
	if got := e.queue.take(); len(got) != 4 || got[0] != added[0] || got[3] != added[6] {
		t.Fatalf("%d calls after the release", len(got))
	}
	if got := e.queue.take(); len(got) != 3 || got[0] != added[8] || got[1] != added[9] || got[2] != later {
		t.Fatalf("%d calls at the end", len(got))
	}
	if e.queue.weight != 0 {
		t.Errorf("%d bytes wait", e.queue.weight)
	}
	// A call that would fit in an empty queue is refused because of those before it.
	data := make([]byte, size)
	for e.queue.weight+size <= maxQueued/2 {
		e.queue.add(&call{kind: callWrite, data: data, done: make(chan struct{}, 1)})
	}
	full := &call{kind: callWrite, data: make([]byte, maxQueued/2+size), done: make(chan struct{}, 1)}
	e.queue.add(full)
	<-full.done
	if full.outcome != outcomeRefused || full.refused == nil || full.refused.Code != lease.CodeTooBusy || !strings.Contains(full.refused.Detail, "64 MiB") {
		t.Errorf("%d, %v", full.outcome, full.refused)
	}
	// Closing the queue finishes its calls as not applied.
	waits := &call{kind: callWrite, done: make(chan struct{}, 1)}
	e.queue.add(waits)
	e.stop()
	<-waits.done
	if waits.outcome != outcomeNotApplied || e.queue.add(waits) {
		t.Error("a stopped proposer accepts calls")
	}
}

func TestFullQueueAdmitsSmallCalls(t *testing.T) {
	p := newNode(Config{}).newProposer(1)
	refused := func(size int) bool {
		c := &call{kind: callWrite, data: make([]byte, size), done: make(chan struct{}, 1)}
		p.queue.add(c)
		return c.refused != nil
	}
	p.queue.weight = maxQueued
	if refused(maxSmallCall) || !refused(maxSmallCall+1) {
		t.Error("a full queue must admit small calls, and no others")
	}
	p.queue.weight = 2 * maxQueued
	if !refused(1) {
		t.Error("small calls have no limit")
	}
	if renewal := ownCall(fsm.Renew{Resource: "r", Token: 1}); !p.queue.add(renewal) || renewal.refused != nil {
		t.Errorf("small calls keep a renewal out: %v", renewal.refused)
	}
}

func TestRenewalsOvertakeABacklogWithoutStarvingIt(t *testing.T) {
	renew, next := fsm.Renew{Resource: "r", Token: 1}, fsm.Next{Sequence: "s", Count: 1}
	backlog := func() (calls []*call) {
		for _, command := range []fsm.Command{
			fsm.Abandon{}, fsm.Batch{Commands: []fsm.Command{renew, next}}, next, next,
			fsm.Batch{Commands: []fsm.Command{renew}}, fsm.Release{Resource: "r", Token: 1}, renew, renew,
		} {
			c := ownCall(command)
			c.data = make([]byte, maxEntry/4)
			calls = append(calls, c)
		}
		return calls
	}
	for name, take := range map[string]func([]*call) []*call{
		"leader": func(calls []*call) []*call {
			p := newNode(Config{}).newProposer(1)
			p.queue.release()
			p.queue.add(calls...)
			return p.queue.take()
		},
		"follower": func(calls []*call) []*call {
			frame, _ := (&outbound{queue: slices.Clone(calls), sent: map[uint64]*call{}}).take(nil)
			return frame
		},
	} {
		calls := backlog()
		var order []int
		for _, c := range take(calls) {
			order = append(order, slices.Index(calls, c))
		}
		if want := []int{4, 5, 0, 1}; !slices.Equal(order, want) {
			t.Errorf("the %s takes calls %v, want %v", name, order, want)
		}
	}
}

func TestForwardedCallIsWithdrawnWhenItsCallerLeaves(t *testing.T) {
	simulateInParallel(t, func(t *testing.T) {
		c := startCluster(t, 3, steady)
		leader, follower := c.leader(), c.follower()
		for _, name := range c.names {
			c.slowDisk(name, func() time.Duration { return 1500 * time.Millisecond })
		}
		go leader.GetFloor(c.context())
		time.Sleep(100 * time.Millisecond) // its entry is in flight
		ctx, cancel := context.WithTimeout(c.context(), 300*time.Millisecond)
		defer cancel()
		if _, err := follower.Acquire(ctx, acquire("r", "gone", time.Hour)); err != context.DeadlineExceeded {
			t.Fatalf("the acquire gave %v, want its deadline", err)
		}
		c.mustAcquire(follower, "r", time.Hour)
		for _, name := range c.names {
			c.slowDisk(name, nil)
		}
	})
}
