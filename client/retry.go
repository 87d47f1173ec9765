package client

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/highwater/highwater/lease"
)

// attempter makes one attempt against the endpoint with the given base URL. Calls may overlap.
type attempter[T any] func(ctx context.Context, base string) (T, *failure)

// retry makes attempts until one succeeds, the cluster refuses the request, or the schedule ends.
func retry[T any](ctx context.Context, c *Client, r request, try attempter[T]) (T, error) {
	var none T
	if err := c.admit(ctx); err != nil {
		return none, err
	}
	if ctx.Err() != nil {
		return none, withContext(ctx, notApplied("request not sent").err)
	}
	a := &retrier[T]{schedule: newSchedule(ctx, c, r), try: try}
	if c.inline && r.wait == 0 {
		a.alive, a.cancel = context.WithCancel(ctx)
		return a.runInline()
	}
	a.alive, a.cancel = context.WithCancel(context.WithoutCancel(ctx))
	a.next = a.began
	return a.run(nil)
}

// retrier runs the attempts of one request on its schedule.
type retrier[T any] struct {
	schedule
	try     attempter[T]
	alive   context.Context // of all attempts
	cancel  context.CancelFunc
	running sync.WaitGroup // the attempts that run started
}

// attempted is the result of an attempt.
type attempted[T any] struct {
	number, endpoint int
	value            T
	failed           *failure
}

func (a *retrier[T]) attempt(number, endpoint int) attempted[T] {
	defer a.client.disconnectIfClosed()
	ctx, cancel := context.WithTimeout(a.alive, a.client.attemptTimeout(a.request))
	defer cancel()
	value, failed := a.try(ctx, a.client.endpoints[endpoint])
	return attempted[T]{number, endpoint, value, failed}
}

// runInline makes the first attempt on the calling goroutine, which spares most requests another. If that attempt is
// slow, run continues in the background, and cancels it when it ends.
func (a *retrier[T]) runInline() (value T, err error) {
	number, endpoint := a.started()
	first, done := make(chan attempted[T], 1), make(chan struct{})
	delay := hedgeDelay // run also watches for Close
	if !a.next.IsZero() {
		delay = min(delay, time.Until(a.next))
	}
	hedge := time.AfterFunc(delay, func() {
		defer close(done)
		value, err = a.run(first)
	})
	got := a.attempt(number, endpoint)
	if !hedge.Stop() {
		first <- got
		<-done
		return value, err
	}
	if got.failed == nil {
		a.cancel()
		return got.value, nil
	}
	first <- got
	return a.run(first)
}

// run starts attempts when they are due, and collects their results. first delivers that of an attempt in progress.
func (a *retrier[T]) run(first <-chan attempted[T]) (T, error) {
	var none T
	results, returned := make(chan attempted[T]), make(chan struct{})
	defer close(returned)
	granted := false
	defer func() {
		if !granted {
			a.cancel()
		}
	}()
	var closed <-chan struct{}
	var graceOver <-chan time.Time
	if !isCleanup(a.ctx) {
		closed = a.client.open.Done()
	}
	for done := a.ctx.Done(); a.open > 0 || !a.next.IsZero(); {
		var due <-chan time.Time
		if wait := time.Until(a.next); wait > 0 {
			due = time.After(wait)
		} else if !a.next.IsZero() && len(first) == 0 && (a.attempts == 0 || closed == nil || !a.client.closed()) {
			number, endpoint := a.started()
			a.running.Go(func() {
				select {
				case results <- a.attempt(number, endpoint):
				case <-returned:
				}
			})
			continue
		}
		var got attempted[T]
		select {
		case <-due:
			continue
		case <-done:
			done = nil
			a.stop()
			a.cancel() // the open attempts now report whether they were sent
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
			a.prefer(got.endpoint)
			if granted = a.request.wait > 0 && a.open > 1; granted {
				a.linger()
			}
			return got.value, nil
		}
		if o := got.failed.outcome; o == decided || o == rejected && a.request.method == http.MethodGet {
			a.prefer(got.endpoint)
			return none, got.failed.err
		}
		a.failed(got.number, got.failed)
	}
	if a.closing && a.ctx.Err() == nil {
		return none, withClosed(a.err())
	}
	return none, withContext(a.ctx, a.err())
}

// linger lets the other attempts of a successful wait run until they finish or the client is closed. A node gives up
// the grant of a waiter that disconnects.
func (a *retrier[T]) linger() {
	stop := context.AfterFunc(a.client.open, a.cancel)
	go func() {
		a.running.Wait()
		stop()
		a.cancel()
	}()
}

// unsettled returns the error of a request that failed with last after an attempt that may have been applied.
func unsettled(last *lease.Error) *lease.Error {
	if last.Code == lease.CodeOutcomeUnknown {
		return last
	}
	return &lease.Error{
		Code:       lease.CodeOutcomeUnknown,
		Applied:    lease.AppliedUnknown,
		Detail:     "an earlier attempt may have been applied; last error: " + last.Error(),
		Leader:     last.Leader,
		RetryAfter: last.RetryAfter,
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
