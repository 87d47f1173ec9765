package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/highwater/highwater/lease"
)

// keeper renews a lease or a session until its context ends, and cancels that context before the deadline.
type keeper struct {
	clock  clock
	ttl    time.Duration
	lost   lease.Code                             // the error code with which a loss cancels ctx
	renew  func(context.Context) (instant, error) // returns the new expiry
	late   func(left time.Duration)               // reports that a renewal is overdue, when half of the TTL is left
	ctx    context.Context
	cancel context.CancelCauseFunc
	woken  chan struct{}

	mu      sync.Mutex
	expiry  instant
	limit   holdLimit
	gone    bool          // the cluster has reported the loss
	lastErr error         // why renewals are failing
	renewed chan struct{} // closed and replaced by each renewal
}

// renewAt is how long before the expiry a renewal starts.
func (k *keeper) renewAt() time.Duration { return k.ttl * 3 / 4 }

// margin is how long before the expiry the context is cancelled. It covers clock drift and the time to stop.
func (k *keeper) margin() time.Duration { return k.ttl / 8 }

// start begins renewing in the background. If the grant arrived with less than half of its TTL left, start first renews
// it, before the holder's work begins.
func (k *keeper) start() error {
	k.renewed, k.woken = make(chan struct{}), make(chan struct{}, 1)
	if k.clock.until(k.expiry) < k.ttl/2 {
		if err := k.renewLateGrant(); err != nil {
			return err
		}
	}
	k.check()
	if k.ctx.Err() != nil {
		return context.Cause(k.ctx)
	}
	go k.run()
	return nil
}

// renewLateGrant renews a new grant that has little of its TTL left, and retries until it is renewed or lost. It fails
// if the API key is refused.
func (k *keeper) renewLateGrant() error {
	ctx, cancel := context.WithTimeout(k.ctx, k.ttl/2)
	defer cancel()
	for {
		expiry, err := k.renew(ctx)
		if err == nil {
			k.expiry, k.lastErr = expiry, nil
			return nil
		}
		if denied := apiKeyRefusal(err); denied != nil {
			return denied
		}
		k.record(expiry, err)
		if !sleep(ctx, k.retryPause()) {
			return nil
		}
	}
}

func (k *keeper) retryPause() time.Duration { return min(k.ttl/16, maxBackoff) }

// run watches the clock. Renewals run separately, so that a blocked renewal cannot delay the cancellation.
func (k *keeper) run() {
	finished := make(chan struct{}, 1)
	renewing := false
	// Each renewal replaces the channel k.renewed, so that channel identifies the pending renewal. reported is the
	// channel of the last renewal that k.late has reported as overdue, so that no renewal is reported twice.
	var reported <-chan struct{}
	for {
		awaited, left := k.nextRenewal(), k.check()
		if left <= k.ttl/2 && awaited != reported && k.ctx.Err() == nil {
			reported = awaited
			k.late(left)
		}
		if !renewing && left <= k.renewAt() && k.ctx.Err() == nil {
			renewing = true
			go func() {
				k.renewWithin(left - k.margin())
				finished <- struct{}{}
			}()
		}
		wake := left - k.renewAt()
		if renewing && left > k.ttl/2 {
			wake = left - k.ttl/2
		} else if renewing {
			wake = left - k.margin()
		}
		select {
		case <-k.ctx.Done():
			return
		case <-finished:
			renewing = false
		case <-k.woken:
		case <-awaited:
		case <-time.After(min(wake, k.untilLimit())):
		}
	}
}

// wake makes the loop in the method run check at once whether the lease has expired or is due for renewal.
func (k *keeper) wake() {
	select {
	case k.woken <- struct{}{}:
	default:
	}
}

func (k *keeper) renewWithin(limit time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithValue(k.ctx, backgroundKey{}, true), limit)
	defer cancel()
	expiry, err := k.renew(ctx)
	k.record(expiry, err)
	if err != nil {
		sleep(ctx, k.retryPause())
	}
}

// record applies the result of a renewal. A response that arrives after the context should have ended is ignored.
func (k *keeper) record(expiry instant, err error) {
	k.check()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lastErr = err
	switch {
	case isLost(err):
		k.gone = true
		if errors.Is(err, lease.ErrTokenUnknown) {
			err = &lease.Error{Code: k.lost, Detail: err.Error()}
		}
		k.cancel(err)
	case err == nil && k.ctx.Err() == nil:
		k.expiry = expiry
		close(k.renewed)
		k.renewed = make(chan struct{})
	}
}

// check returns the time left until the expiry. It cancels the context if that time is within the margin, or if MaxHold
// has passed.
func (k *keeper) check() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.limit.left(k.clock) <= 0 && k.ctx.Err() == nil {
		k.cancel(k.limit.reached())
	}
	left := k.clock.until(k.expiry)
	if left <= k.margin() && k.ctx.Err() == nil {
		cause := &lease.Error{Code: k.lost, Detail: "not renewed before its deadline"}
		if k.lastErr != nil {
			cause.Detail += ": " + k.lastErr.Error()
		}
		k.cancel(cause)
	}
	return left
}

func (k *keeper) untilLimit() time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.limit.left(k.clock)
}

// progress restarts MaxHold, unless it has passed.
func (k *keeper) progress() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := k.clock.now(); k.limit.left(k.clock) > 0 {
		k.limit.since = now
	}
}

func (k *keeper) deadline() time.Time {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.gone {
		return time.Time{}
	}
	return k.clock.time(k.expiry)
}

func (k *keeper) nextRenewal() <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.renewed
}

// checkedContext is a lease's context that calls check, which cancels it if the lease has expired, whenever Done or Err
// is called. A background goroutine is not enough: after the process was paused or suspended, the holder's code may run
// before that goroutine does.
type checkedContext struct {
	context.Context
	check func()
}

func (c *checkedContext) Done() <-chan struct{} {
	c.check()
	return c.Context.Done()
}

func (c *checkedContext) Err() error {
	c.check()
	return c.Context.Err()
}
