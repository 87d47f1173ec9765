package client

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/highwater/highwater/client/internal/policy"
	"github.com/highwater/highwater/lease"
)

const (
	minBackoff = policy.MinBackoff
	maxBackoff = policy.MaxBackoff

	// shortAttempt is the shortest default timeout of an attempt. It is longer than a node waits for a leader.
	shortAttempt = 6 * time.Second
	// longAttempt is the longest default timeout of an attempt, apart from an acquire's wait. It is longer than a node
	// takes to report an unknown outcome.
	longAttempt = 16 * time.Second
	// maxWaitAttempt is the most that an acquire's wait adds to an attempt's default timeout. It is longer than a node
	// keeps one request waiting.
	maxWaitAttempt = time.Minute
)

// schedule is the retry state of one request. Package policy decides when and where to make each attempt. schedule
// gives the policy the request's deadline and the client's settings, and turns its decisions into errors and events.
type schedule struct {
	ctx     context.Context
	client  *Client
	request request
	began   time.Duration
	call    policy.Call
	first   int      // the endpoint of the first attempt
	closing bool     // the client is closed: no attempt follows
	latest  *failure // the most recent failure
	best    *failure // the failure to report: a node's error is preferred to a network error
}

// now returns the time since the client was created, which is the clock of the retry policy.
func (c *Client) now() time.Duration { return time.Since(c.created) }

func newSchedule(ctx context.Context, c *Client, r request) schedule {
	now := c.now()
	p := policy.Request{Kind: r.kind(), Timeout: timeLeft(ctx), RetryFor: policy.Never, Patience: r.patience, Once: r.once}
	if !r.persistent {
		p.RetryFor = r.wait + min(c.config.RetryFor, policy.Never-r.wait)
	}
	return schedule{ctx: ctx, client: c, request: r, began: now, call: c.policy.Begin(now, p)}
}

func timeLeft(ctx context.Context) time.Duration {
	if due, ok := ctx.Deadline(); ok {
		return time.Until(due)
	}
	return policy.Never
}

func (r request) kind() policy.Kind {
	switch {
	case r.method == http.MethodGet:
		return policy.Read
	case r.wait > 0:
		return policy.Wait
	case r.renews:
		return policy.Renewal
	case r.urgent:
		return policy.Release
	}
	return policy.Write
}

// shed returns an error if the cluster is too slow to finish a write before the deadline of ctx. Otherwise it returns
// nil.
func (c *Client) shed(ctx context.Context) error {
	if left := timeLeft(ctx); left == policy.Never || c.config.OneAttempt || c.policy.Admit(c.now(), 0, left) {
		return nil
	}
	return fmt.Errorf("%w (%w)", tooLate().err, context.DeadlineExceeded)
}

// update refreshes the inputs of the retry policy that change over time: the number of waiting acquires, and a batch's
// timeout. It returns the time since the client was created.
func (s *schedule) update() time.Duration {
	now := s.client.now()
	s.call.Waiters = int(s.client.waits.Load())
	if len(s.request.callers) == 0 {
		return now
	}
	// A batch's timeout, which decides how soon to retry, is the earliest deadline among its calls that another attempt
	// could still meet.
	s.call.Timeout = policy.Never
	for _, one := range s.request.callers {
		if due, ok := one.ctx.Deadline(); ok && !one.abandoned.Load() {
			end := due.Sub(s.client.created)
			if timeout := end - s.began; end-now > policy.MinDelay && (s.request.patience == 0 || end-now > timeout/2) {
				s.call.Timeout = min(s.call.Timeout, timeout)
			}
		}
	}
	return now
}

// start returns the attempt that is due, or false if it is postponed.
func (s *schedule) start() (policy.Attempt, bool) {
	c := s.client
	a, ok := s.call.Start(s.update())
	if c.config.OneAttempt {
		s.stop()
	}
	if a.Number == 1 {
		s.first = a.Endpoint
	}
	// Replace the idle connections, unless the last failure was a rejected certificate: the open connections may then
	// be the last that work.
	if a.Reconnect && (a.Hedge || s.latest.err.Cause == nil) {
		c.suspectConnections()
	}
	if a.Retry {
		event := Event{Kind: EventRetry, Endpoint: c.route(a.Endpoint).base}
		if !a.Hedge {
			event.Cause = new(*s.latest.err)
		}
		c.listener.notify(event)
	}
	return a, ok
}

func (s *schedule) settled(a policy.Attempt) {
	s.call.Settled(s.client.now(), a)
	if a.Endpoint != s.first {
		s.client.listener.notify(Event{Kind: EventFailover, Endpoint: s.client.route(a.Endpoint).base})
	}
}

func (s *schedule) failed(a policy.Attempt, f *failure) {
	s.latest = f
	if s.best == nil || f.fromNode || !s.best.fromNode || s.best.outcome == queued {
		s.best = f
	}
	s.call.Failed(s.update(), a, f.forPolicy())
	if s.ctx.Err() != nil || s.closing || s.client.config.OneAttempt && f.outcome != queued {
		s.stop()
	}
	// If a retry got the refusal that ends the call, make later calls begin at that endpoint, which has proved to be
	// reachable. findNode relies on this to choose the node for a request that cannot be repeated.
	if s.call.Refused() && a.Retry {
		s.client.policy.Prefer(a.Endpoint)
	}
}

func (s *schedule) stop() { s.call.Due = policy.Never }

// giveUp ends a request that got neither a success nor a final refusal, and returns its error.
func (s *schedule) giveUp() *lease.Error {
	s.call.GiveUp(s.client.now())
	switch {
	case s.best == nil: // no attempt has started, because other acquires were ahead of it in the client
		return notApplied("request not sent").err
	case !s.call.InDoubt():
	case s.call.Refused():
		s.best.err.Applied = lease.AppliedUnknown
	default:
		return outcomeUnknown(s.best.err)
	}
	return s.best.err
}

func refreshInterval(waiters int) time.Duration { return policy.RefreshInterval(waiters) }

// attemptTimeout returns the timeout of an attempt that starts when its request has the given age. Without
// Config.AttemptTimeout, an attempt normally gets the rest of Config.RetryFor, but at least shortAttempt and at most
// longAttempt. The client then does not abandon an attempt early, while the node may still respond.
func (c *Client) attemptTimeout(r request, age time.Duration) time.Duration {
	switch {
	case c.config.AttemptTimeout > 0:
		return c.config.AttemptTimeout + r.wait
	case r.wait > 0 || r.once || r.patience > 0 || r.persistent:
		return longAttempt + min(r.wait, maxWaitAttempt)
	case c.config.OneAttempt:
		return shortAttempt
	}
	return min(max(c.config.RetryFor-age, shortAttempt), longAttempt)
}
