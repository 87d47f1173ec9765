package client

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/highwater/highwater/client/internal/policy"
	"github.com/highwater/highwater/lease"
)

// attempter sends a request once, to the node address to. Several calls may run at the same time.
type attempter[T any] func(ctx context.Context, to *route) (T, *failure)

// retry makes attempts until one succeeds, the cluster refuses the request, or the schedule ends.
func retry[T any](ctx context.Context, c *Client, r request, try attempter[T]) (T, error) {
	var none T
	if err := c.admit(ctx); err != nil {
		return none, err
	}
	if ctx.Err() != nil {
		return none, withContext(ctx, notApplied("request not sent").err)
	}
	if r.kind() == policy.Write {
		if err := c.shed(ctx); err != nil {
			return none, err
		}
	}
	a := &retrier[T]{schedule: newSchedule(ctx, c, r), try: try}
	if r.renews {
		c.pacer.addRenewals(1)
		defer c.pacer.addRenewals(-1)
	}
	if c.inline && !r.paced() {
		return a.runInline()
	}
	a.alive, a.cancel = context.WithCancel(context.WithoutCancel(ctx))
	return a.run(nil)
}

// retrier runs the attempts of one request on its schedule.
type retrier[T any] struct {
	schedule
	try     attempter[T]
	alive   context.Context // the parent context of all attempts
	cancel  context.CancelFunc
	running sync.WaitGroup // the attempts that run started

	handoverOnce sync.Once
	handover     *handover[T]
}

// handover passes the result of a slow first attempt from the calling goroutine to [retrier.run], which has taken over
// in the background, and passes the final result back. A prompt success needs no handover.
type handover[T any] struct {
	first chan attempted[T]
	done  chan struct{} // closed when run has returned value and err
	value T
	err   error
}

// attempted is the result of an attempt.
type attempted[T any] struct {
	policy.Attempt
	value  T
	failed *failure
}

func (a *retrier[T]) attempt(ctx context.Context, at policy.Attempt) attempted[T] {
	defer a.client.disconnectIfClosed()
	value, failed := a.try(ctx, a.client.route(at.Endpoint))
	return attempted[T]{at, value, failed}
}

// attemptWithPermit makes an attempt under t, one of the permits that limit how many waiting acquires are being sent at
// once. It gives t up once the request is written. t is nil for a request that needs no permit.
func (a *retrier[T]) attemptWithPermit(ctx context.Context, at policy.Attempt, t *permit) attempted[T] {
	if t != nil {
		var done func()
		ctx, done = t.use(ctx)
		defer done()
	}
	return a.attempt(ctx, at)
}

// runInline makes the first attempt on the calling goroutine, which is cheaper than starting a goroutine for it. If
// that attempt is slow, [retrier.run] starts further attempts in the background, and cancels the first attempt when the
// request is finished.
//
// runInline is not used with Config.HTTP, whose transport may ignore cancellation and so block the caller.
func (a *retrier[T]) runInline() (T, error) {
	at, _ := a.start()
	ctx, cancel := context.WithCancelCause(a.ctx)
	defer cancel(nil)
	timeout := a.client.attemptTimeout(a.request, 0)
	takeOver := func() {
		h := a.handOver()
		defer close(h.done)
		a.alive, a.cancel = context.WithCancel(a.ctx)
		context.AfterFunc(a.alive, func() { cancel(nil) })
		defer time.AfterFunc(timeout-(a.client.now()-at.Sent), func() { cancel(context.DeadlineExceeded) }).Stop()
		h.value, h.err = a.run(h.first)
	}
	// If this attempt is slow, start a.run in the background to manage the retries. Do so when the next attempt is due,
	// and after HedgeDelay at the latest, because only a.run notices that the client has been closed.
	slow := time.AfterFunc(min(a.call.Due-at.Sent, timeout, policy.HedgeDelay), takeOver)
	got := a.attempt(ctx, at)
	prompt := slow.Stop()
	if prompt && got.failed == nil {
		a.settled(at)
		return got.value, nil
	}
	h := a.handOver()
	h.first <- got
	if prompt {
		takeOver()
	}
	<-h.done
	return h.value, h.err
}

func (a *retrier[T]) handOver() *handover[T] {
	a.handoverOnce.Do(func() { a.handover = &handover[T]{first: make(chan attempted[T], 1), done: make(chan struct{})} })
	return a.handover
}

// run starts attempts when they are due, and collects their results. first, if not nil, delivers the result of an
// attempt that is already in progress.
func (a *retrier[T]) run(first <-chan attempted[T]) (T, error) {
	var none T
	results, returned := make(chan attempted[T]), make(chan struct{})
	defer close(returned)
	granted, started := false, first != nil
	// next is the due attempt's permit, which limits how many waiting acquires are being sent at once. It is nil if no
	// permit is needed.
	var next *permit
	defer func() {
		next.end()
		if !granted {
			a.cancel()
		}
	}()
	var closed <-chan struct{}
	var graceOver <-chan time.Time
	if !isCleanup(a.ctx) {
		closed = a.client.open.Done()
	}
	for done := a.ctx.Done(); !a.call.Over(); {
		var due, tooLate <-chan time.Time
		var ready <-chan struct{}
		if wait := a.call.Due - a.client.now(); wait > 0 {
			next.end()
			next = nil
			if a.call.Due != policy.Never {
				due = time.After(wait)
			}
		} else if next == nil && a.request.paced() {
			next = a.client.pacer.join(started || a.request.urgent)
			continue
		} else if next != nil && !next.isGranted() {
			// The attempt is due, but must wait for a permit, because the client sends only a few waiting acquires at
			// once. Give up once RetryFor has passed: while connections hang, other acquires can hold every permit
			// indefinitely.
			ready, tooLate = next.ready, time.After(a.call.RetryFor-(a.client.now()-a.began))
		} else if len(first) == 0 && (!started || closed == nil || !a.client.closed()) {
			if at, ok := a.start(); ok {
				own := next
				started, next = true, nil
				a.running.Go(func() {
					ctx, cancel := context.WithTimeout(a.alive, a.client.attemptTimeout(a.request, at.Sent-a.began))
					defer cancel()
					select {
					case results <- a.attemptWithPermit(ctx, at, own):
					case <-returned:
					}
				})
			}
			continue
		}
		var got attempted[T]
		select {
		case <-due:
			continue
		case <-ready:
			continue
		case <-tooLate:
			a.stop()
			continue
		case <-done:
			done = nil
			a.stop()
			a.cancel() // the cancelled attempts still return results, which show whether they were sent
			continue
		case <-closed:
			closed, graceOver, a.closing = nil, time.After(closeGrace), true
			a.stop()
			continue
		case <-graceOver:
			a.cancel()
			continue
		case got = <-first:
		case got = <-results:
		}
		if got.failed == nil {
			a.settled(got.Attempt)
			if granted = a.request.wait > 0 && a.call.Open() > 1; granted {
				a.linger()
			}
			return got.value, nil
		}
		if got.failed.outcome == decided {
			a.settled(got.Attempt)
			return none, got.failed.err
		}
		a.failed(got.Attempt, got.failed)
	}
	if a.closing && a.ctx.Err() == nil {
		return none, withClosed(a.giveUp())
	}
	return none, withContext(a.ctx, a.giveUp())
}

// linger lets the other attempts of a granted acquire run until they finish or the client is closed. Cancelling them
// could lose the lease, because a node releases the grant of a waiter that disconnects.
func (a *retrier[T]) linger() {
	stop := context.AfterFunc(a.client.open, a.cancel)
	go func() {
		a.running.Wait()
		stop()
		a.cancel()
	}()
}

// outcomeUnknown returns an outcome-unknown error that includes last, the request's last error. It is for a request
// with an earlier attempt that may have been applied.
func outcomeUnknown(last *lease.Error) *lease.Error {
	if last.Code == lease.CodeOutcomeUnknown {
		return last
	}
	return &lease.Error{
		Code:       lease.CodeOutcomeUnknown,
		Applied:    lease.AppliedUnknown,
		Detail:     "an earlier attempt may have been applied; last error: " + last.Error(),
		Leader:     last.Leader,
		RetryAfter: last.RetryAfter,
		Cause:      last.Cause,
	}
}

// withContext adds ctx's error to err if ctx has ended.
func withContext(ctx context.Context, err error) error {
	switch {
	case ctx.Err() == nil:
		return err
	case context.Cause(ctx) == ErrClosed:
		return fmt.Errorf("%w (%w: %w)", err, ctx.Err(), ErrClosed)
	}
	return fmt.Errorf("%w (%w)", err, ctx.Err())
}

// sleep reports whether d passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
