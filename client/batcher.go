package client

import (
	"context"
	"net/http/httptrace"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/client/internal/policy"
	"github.com/highwater/highwater/lease"
)

const (
	// maxUnbatched is how many calls can be in progress before further calls are batched. With fewer calls, the wait for
	// a batch to form would cost more than the batch would save.
	maxUnbatched = 4
	// minQueueDelay and maxQueueDelay bound how long a batch collects calls while the batcher's previous request is still
	// in flight. The wait needs a limit because that request may be stuck at a frozen node.
	minQueueDelay = 10 * time.Millisecond
	maxQueueDelay = time.Second
	// maxBatchBytes keeps a batch below 16 KiB, above which a node that is short of memory can refuse it. A batch of this
	// size also has fewer than lease.MaxOperations operations.
	maxBatchBytes = 16_000
)

// result is the response to a call that can be batched: a lease for an acquire or a renewal, a range of values for
// Next, and nothing for a release.
type result = timed[lease.OperationResult]

func asResult(got timed[lease.Lease], err error) (result, error) {
	return result{lease.OperationResult{Lease: got.value}, got.sent}, err
}

func asLease(got result, err error) (timed[lease.Lease], error) {
	return timed[lease.Lease]{got.value.Lease, got.sent}, err
}

// batcher collects the calls that arrive while a request is in flight, and sends them as the next request. Each kind of
// operation has its own batcher, so that a batch of acquires that is slow or refused cannot hold up renewals.
type batcher struct {
	mu       sync.Mutex
	open     *batch        // the batch that accepts calls; nil if no batch is waiting
	previous chan struct{} // closed when the most recent request of this batcher has finished
}

// batch is a group of calls of one kind.
type batch struct {
	ctx    context.Context // ends when no caller is left
	cancel context.CancelFunc
	flush  *time.Timer   // fires when the batch must stop waiting for the previous request
	done   chan struct{} // closed when the calls have their results
	split  bool          // set before done closes: nothing was applied, and each call must be sent alone

	// batcher.mu guards due, calls, size, callers and closed.
	due     time.Duration // when flush fires, on the client's clock
	calls   []*call
	size    int  // the total size of the encoded calls, in bytes
	callers int  // how many callers are still waiting
	closed  bool // the list of calls is final, and may have been sent
}

// call is one operation in a batch.
type call struct {
	ctx       context.Context
	operation lease.Operation
	encoded   []byte
	abandoned atomic.Bool // the caller will not read the result

	// The call's result. After a success, value is set, and sent is when the successful attempt began. After a failure,
	// err is set.
	value *lease.OperationResult
	sent  instant
	err   error
}

func (c *call) result() (result, error) {
	if c.err != nil {
		return result{}, c.err
	}
	return result{*c.value, c.sent}, nil
}

// sender sends one call as a request of its own, without batching, and retries it as needed.
type sender func(context.Context) (result, error)

// mayBatch reports whether a call can share a request. A shared request lacks the values of ctx, from which a custom
// transport may take credentials.
func (c *Client) mayBatch(ctx context.Context) bool {
	enabled := !c.config.DisableBatching && !c.config.OneAttempt && (c.config.HTTP == nil || c.config.ForceBatching)
	return enabled && ctx.Err() == nil && httptrace.ContextClientTrace(ctx) == nil
}

// submit performs a valid operation, in a batch if enough other calls are in progress.
func (c *Client) submit(ctx context.Context, q *batcher, o lease.Operation, alone sender) (result, error) {
	if !c.mayBatch(ctx) {
		return alone(ctx)
	}
	defer c.calls.Add(-1)
	if c.calls.Add(1) <= maxUnbatched {
		return q.sendAlone(ctx, alone)
	}
	encoded, ok := encodeOperation(o)
	if !ok {
		return alone(ctx)
	}
	if o.Acquire != nil || o.Next != nil {
		if err := c.shed(ctx); err != nil {
			return result{}, err
		}
	}
	one := &call{ctx: ctx, operation: o, encoded: encoded}
	b := q.join(c, one)
	select {
	case <-b.done:
		if b.split {
			return q.sendAlone(ctx, alone)
		}
		return one.result()
	case <-ctx.Done():
		if o.Acquire != nil && q.isClosed(b) {
			return result{}, withdrawByDeadline(ctx, func(ctx context.Context) error {
				return c.withdrawBatched(ctx, q, b, one)
			})
		}
		return result{}, withContext(ctx, q.leave(b, one))
	}
}

// backgroundKey marks the context of a renewal that no caller is waiting for.
type backgroundKey struct{}

// queueDelay returns how long a call may wait in a batch for the batcher's previous request to finish. The delay grows
// with the measured latency of the cluster's responses while those stay slow. That makes batches larger, and keeps
// fewer requests open.
func (c *Client) queueDelay(now time.Duration, one *call) time.Duration {
	delay := policy.Never
	if one.operation.Renew == nil || one.ctx.Value(backgroundKey{}) == nil {
		delay = c.policy.Sustained(now) / 8
	}
	if delay <= minQueueDelay {
		return minQueueDelay
	}
	return max(min(delay, timeLeft(one.ctx)/16, maxQueueDelay), minQueueDelay)
}

// sendAlone sends a call at once, as its own request. The next batch collects calls until that request has finished.
func (q *batcher) sendAlone(ctx context.Context, alone sender) (result, error) {
	done := make(chan struct{})
	defer close(done)
	q.mu.Lock()
	q.previous = done
	q.mu.Unlock()
	return alone(ctx)
}

// join adds a call to the open batch, or to a new batch.
func (q *batcher) join(c *Client, one *call) *batch {
	size := len(one.encoded) + len(",")
	now := c.now()
	delay := c.queueDelay(now, one)
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.open
	if b != nil && b.size+size > maxBatchBytes {
		b.flush.Reset(0)
		b = nil
		if delay == minQueueDelay {
			// The batch is full. Let the next batch leave without waiting for the full batch's response, so that both
			// reach the leader at about the same time, and can share a Raft log entry. The next batch does wait if the
			// delay is above its minimum, as it is while the cluster responds slowly.
			q.previous = nil
		}
	}
	if b == nil {
		b = &batch{flush: time.NewTimer(delay), due: now + delay, done: make(chan struct{})}
		b.ctx, b.cancel = context.WithCancel(context.Background())
		q.open = b
		go q.run(c, b, q.previous)
	} else if now+delay < b.due {
		b.due = now + delay
		b.flush.Reset(delay)
	}
	b.calls = append(b.calls, one)
	b.size += size
	b.callers++
	return b
}

// leave stops waiting for a call's result, and returns what is known of its outcome.
func (q *batcher) leave(b *batch, one *call) *lease.Error {
	q.mu.Lock()
	defer q.mu.Unlock()
	b.callers--
	one.abandoned.Store(true)
	if !b.closed {
		b.calls = slices.DeleteFunc(b.calls, func(other *call) bool { return other == one })
	} else if b.callers == 0 {
		b.cancel()
	}
	if len(b.calls) > 1 && slices.Contains(b.calls, one) {
		return batchRequest.inDoubt("no response").err
	}
	return notApplied("request not sent").err
}

func (q *batcher) isClosed(b *batch) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return b.closed
}

// run sends b once the batcher's previous request has finished, or b's flush timer has fired.
func (q *batcher) run(c *Client, b *batch, previous <-chan struct{}) {
	defer b.cancel()
	defer close(b.done)
	if previous != nil {
		select {
		case <-previous:
		case <-b.flush.C:
		}
	}
	// A response wakes many callers at once. Yield until the batch stops growing, so that their next calls can join it.
	for size := 0; !q.closeUnlessGrown(b, &size); {
		runtime.Gosched()
	}
	b.split = len(b.calls) < 2 || !c.sendCalls(b.ctx, b.calls)
}

// closeUnlessGrown closes b to further calls and returns true, unless b has grown beyond *size. In that case it stores
// the new size in *size.
func (q *batcher) closeUnlessGrown(b *batch, size *int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if b.size > *size {
		*size = b.size
		return false
	}
	if q.open == b {
		q.open = nil
	}
	b.closed, q.previous = true, b.done
	return true
}
