package cluster

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/lease"
)

// fullQueue is a weight at which the queue refuses calls of every size.
const fullQueue = 1 << 30

// An entry takes queued calls up to its size limit. Calls that were held until grants start then come first.
func TestQueueBatchesHoldsAndRefuses(t *testing.T) {
	e := newProposer(newNode(Config{}), 1)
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
	p := newProposer(newNode(Config{}), 1)
	refused := func(size int) bool {
		c := &call{kind: callWrite, data: make([]byte, size), done: make(chan struct{}, 1)}
		p.queue.add(c)
		return c.refused != nil
	}
	p.queue.weight = maxQueued
	if refused(maxSmallCall) || !refused(maxSmallCall+1) {
		t.Error("a full queue must admit small calls, and no others")
	}
	if p.queue.weight = 2 * maxQueued; !refused(1) {
		t.Error("small calls have no limit")
	}
}
