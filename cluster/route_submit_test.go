package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/nodetest"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// An acquire is granted, its response is lost, and its retry is refused because the leader's queue is full. That
// refusal must not be the result, because a 429 would say that nothing changed.
func TestRefusalAfterALostAnswer(t *testing.T) { simulateInParallel(t, testRefusalAfterALostAnswer) }
func testRefusalAfterALostAnswer(t *testing.T) {
	c := startCluster(t, 3, func(i int, c *Config) { steady(i, c); c.LeaderWait = time.Second })
	leader, follower := c.leader(), c.follower()
	e := leader.proposer.Load()
	fill := func(bytes int) {
		e.queue.mu.Lock()
		defer e.queue.mu.Unlock()
		e.queue.weight += bytes
	}
	broken := make(chan struct{})
	leader.cfg.hooks.committed = func(*flight) {
		select {
		case <-broken:
			return
		default:
		}
		if leader.machine.Info().Leases == 1 {
			fill(fullQueue)
			follower.forwardClient.mu.Lock()
			link := follower.forwardClient.conn
			follower.forwardClient.mu.Unlock()
			link.close()
			close(broken)
		}
	}
	type answer struct {
		lease lease.Lease
		err   error
	}
	answers := make(chan answer, 1)
	go func() {
		l, err := follower.Acquire(t.Context(), acquire("a", "h", time.Minute))
		answers <- answer{l, err}
	}()
	<-broken
	var got answer
	select {
	case got = <-answers: // still refused: the outcome is unknown
	case <-time.After(nodetest.Timeout):
		t.Fatal("no answer")
	}
	fill(-fullQueue)
	held, _, err := leader.GetLease(c.context(), "a", false)
	if err != nil {
		t.Fatal(err)
	}
	if !errors.Is(got.err, lease.ErrOutcomeUnknown) || applied(got.err) != lease.AppliedUnknown {
		t.Errorf("%q is held with token %d, and its acquire was answered %+v, %v", "a", held.Token, got.lease, got.err)
	}
}

func TestRaftErrorsAreClassified(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]outcome{
		nil:                                   outcomeDone,
		raft.ErrNotLeader:                     outcomeNotApplied,
		raft.ErrLeadershipTransferInProgress:  outcomeNotApplied,
		raft.ErrEnqueueTimeout:                outcomeNotApplied,
		raft.ErrLeadershipLost:                outcomeUnknown,
		raft.ErrRaftShutdown:                  outcomeUnknown,
		raft.ErrAbortedByRestore:              outcomeUnknown,
		errStopping:                           outcomeUnknown,
		errors.New("log.db: no space left"):   outcomeUnknown,
		fmt.Errorf("x: %w", fsm.ErrUnknown):   outcomeUnknown,
		fmt.Errorf("y: %w", context.Canceled): outcomeUnknown,
	} {
		if got := outcomeOf(err); got != want {
			t.Errorf("%v: %d, want %d", err, got, want)
		}
	}
}

// scriptedLeader returns a node whose calls are finished by respond instead of Raft. Attempts count from 1.
func scriptedLeader(t *testing.T, respond func(attempt int, c *call) outcome) *Node {
	n := newNode(Config{LeaderWait: time.Second})
	t.Cleanup(n.cancel)
	n.store = new(storage.Store)
	p := n.newProposer(1)
	p.queue.release()
	n.proposer.Store(p)
	n.leader.view.Store(&leaderView{id: "n1", node: "n1", term: 1, self: true})
	go func() {
		for attempt := 0; p.pause(time.Millisecond); {
			for _, c := range p.queue.take() {
				attempt++
				if c.take() {
					c.finish(respond(attempt, c))
				}
			}
		}
	}()
	return n
}

func TestFailedReadIsNeverUnknown(t *testing.T) { simulateInParallel(t, testFailedReadIsNeverUnknown) }
func testFailedReadIsNeverUnknown(t *testing.T) {
	n := scriptedLeader(t, func(int, *call) outcome { return outcomeUnknown })
	if _, err := n.GetFloor(t.Context()); !errors.Is(err, lease.ErrNoLeader) || applied(err) != lease.AppliedNo {
		t.Errorf("got %v", err)
	}
}

func TestTooBusyAfterAnUnknownAttemptIsUnknown(t *testing.T) {
	simulateInParallel(t, testTooBusyAfterAnUnknownAttemptIsUnknown)
}
func testTooBusyAfterAnUnknownAttemptIsUnknown(t *testing.T) {
	n := respondAfterUnknown(t, fsm.Result{Err: &lease.Error{Code: lease.CodeTooBusy}})
	if _, err := n.Next(t.Context(), lease.NextRequest{Name: "s", Count: 1}); applied(err) != lease.AppliedUnknown {
		t.Errorf("got %v", err)
	}
}

// respondAfterUnknown returns a node whose first attempt has an unknown outcome, and whose next has result.
func respondAfterUnknown(t *testing.T, result fsm.Result) *Node {
	return scriptedLeader(t, func(attempt int, c *call) outcome {
		if attempt == 1 {
			return outcomeUnknown
		}
		c.result = result
		return outcomeDone
	})
}

func TestRefusalInARetriedBatchIsUnknown(t *testing.T) {
	simulateInParallel(t, testRefusalInARetriedBatchIsUnknown)
}
func testRefusalInARetriedBatchIsUnknown(t *testing.T) {
	next := lease.Operation{Next: &lease.NextRequest{Name: "s", Count: 1}}
	for _, c := range []struct {
		refusal  lease.Error
		replayed bool
		want     lease.Code
	}{
		{lease.Error{Code: lease.CodeSequenceExhausted, Applied: lease.AppliedNo}, false, lease.CodeOutcomeUnknown},
		{lease.Error{Code: lease.CodeTooBusy}, false, lease.CodeOutcomeUnknown},
		{lease.Error{Code: lease.CodeLeaseLost, Reason: lease.ReasonForgotten}, false, lease.CodeOutcomeUnknown},
		{lease.Error{Code: lease.CodeLeaseLost, Reason: lease.ReasonExpired}, false, lease.CodeLeaseLost},
		{lease.Error{Code: lease.CodeTooBusy}, true, lease.CodeTooBusy},
	} {
		n := respondAfterUnknown(t, fsm.Result{Batch: []fsm.Result{{}, {Err: &c.refusal}}, Replayed: c.replayed})
		all, err := n.Batch(t.Context(), lease.BatchRequest{Operations: []lease.Operation{next, next}})
		if err != nil || all[0].Err != nil || all[1].Err.Code != c.want {
			t.Errorf("%v, replayed %t: got %+v, %v; want %s", &c.refusal, c.replayed, all, err, c.want)
		}
	}
}

func TestBatchWithMissingResultsIsUnknown(t *testing.T) {
	simulateInParallel(t, testBatchWithMissingResultsIsUnknown)
}
func testBatchWithMissingResultsIsUnknown(t *testing.T) {
	n := scriptedLeader(t, func(int, *call) outcome { return outcomeDone })
	next := lease.Operation{Next: &lease.NextRequest{Name: "s", Count: 1}}
	_, err := n.Batch(t.Context(), lease.BatchRequest{Operations: []lease.Operation{next}})
	if applied(err) != lease.AppliedUnknown {
		t.Errorf("got %v", err)
	}
}

// The first attempt removes the node, and its response is lost. A 404 would say that nothing was changed.
func TestRetriedRemovalIsNeverReportedAsNotApplied(t *testing.T) {
	simulateInParallel(t, testRetriedRemovalIsNeverReportedAsNotApplied)
}

func testRetriedRemovalIsNeverReportedAsNotApplied(t *testing.T) {
	var follower atomic.Pointer[Node]
	var breaks atomic.Bool
	c := startCluster(t, 3, func(i int, config *Config) {
		steady(i, config)
		config.hooks.write = func() error {
			if breaks.Swap(false) { // the change of membership is being stored
				f := follower.Load()
				f.forwardClient.connect(f.leader.current()).close()
			}
			return nil
		}
	})
	leader, f := c.leader(), c.follower()
	gone := leader.members().Without(leader.cfg.NodeID).Without(f.cfg.NodeID)[0].ID
	c.kill(gone)
	follower.Store(f)
	breaks.Store(true)
	if err := f.RemoveNode(c.context(), gone); err != nil && applied(err) != lease.AppliedUnknown {
		t.Errorf("got %v; the members are %v", err, leader.members())
	}
}

func TestCommittedFloorIsNeverReportedAsNotApplied(t *testing.T) {
	simulateInParallel(t, testCommittedFloorIsNeverReportedAsNotApplied)
}

func testCommittedFloorIsNeverReportedAsNotApplied(t *testing.T) {
	n := scriptedLeader(t, func(_ int, c *call) outcome {
		if c.kind == callWrite {
			return outcomeDone
		}
		return outcomeNotApplied
	})
	_, err := n.RaiseFloor(t.Context(), lease.FloorRequest{AtLeast: 5, Force: true})
	if applied(err) != lease.AppliedUnknown {
		t.Errorf("got %v", err)
	}
}

func TestCancelledRequestIsNotQueued(t *testing.T) {
	simulateInParallel(t, testCancelledRequestIsNotQueued)
}
func testCancelledRequestIsNotQueued(t *testing.T) {
	n := scriptedLeader(t, func(int, *call) outcome { return outcomeDone })
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := n.Next(ctx, lease.NextRequest{Name: "s", Count: 1})
	if queued := len(n.proposer.Load().queue.wake) > 0; queued || !errors.Is(err, context.Canceled) {
		t.Errorf("queued: %t, %v", queued, err)
	}
}

// An attempt is applied but its response is lost. The client's refresh takes over the queue position, and then
// the node resends the first attempt, which takes it back.
func TestResentWaitKeepsItsPositionAfterARefresh(t *testing.T) {
	simulateInParallel(t, testResentWaitKeepsItsPositionAfterARefresh)
}

func testResentWaitKeepsItsPositionAfterARefresh(t *testing.T) {
	var n *Node
	apply := func(command fsm.Command) fsm.Result {
		data := fsm.AppendEntry(nil, 1, 0, 0, fsm.AppendCommand(nil, command))
		entry := &raft.Log{Index: n.machine.Info().Index + 1, Term: 1, Data: data}
		return n.machine.Apply(entry).(fsm.Outcome).Results[0]
	}
	n = scriptedLeader(t, func(attempt int, c *call) outcome {
		if c.kind == callRead {
			return outcomeDone
		}
		command, _ := fsm.DecodeCommand(c.data)
		c.result = apply(command)
		if attempt > 1 {
			return outcomeDone
		}
		refresh := command.(fsm.Acquire)
		refresh.Request = lease.RequestID{2}
		apply(refresh)
		return outcomeUnknown
	})
	apply(fsm.SetFloor{})
	apply(fsm.Acquire{Resources: []string{"a"}, Holder: "h", TTL: 60_000, Request: lease.RequestID{1}})
	_, err := n.Acquire(t.Context(), withKey(patient("a", "w", time.Minute), "k"))
	if e, ok := errors.AsType[*lease.Error](err); !ok || e.Reason != lease.ReasonWaitAgain {
		t.Errorf("got %v, want wait-again", err)
	}
	if n.machine.Info().Waiters != 1 {
		t.Error("the waiter lost its position")
	}
}

func TestBatchIsHeldAndRetriedByItsContents(t *testing.T) {
	for want, batches := range map[request][]fsm.Batch{
		{urgent: true}:                  {{Commands: []fsm.Command{fsm.Renew{}, fsm.Release{}}}},
		{grants: true}:                  {{Commands: []fsm.Command{fsm.Renew{}, fsm.Acquire{}}}},
		{urgent: true, retryable: true}: {{Commands: []fsm.Command{fsm.Renew{}}}, {Commands: []fsm.Command{fsm.Release{}}}},
		{grants: true, retryable: true}: {
			{Commands: []fsm.Command{fsm.Next{}}},
			{Commands: []fsm.Command{fsm.Acquire{}}, Key: lease.Key{Text: "k"}},
		},
	} {
		for _, batch := range batches {
			want.kind, want.pausable = callWrite, want.grants
			if got := requestFor(batch); got != want {
				t.Errorf("%#v: got %+v, want %+v", batch, got, want)
			}
		}
	}
}
