package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/highwater/highwater/lease"
)

const (
	// An attempt without a response is hedged: it stays open while another goes to the next endpoint.
	hedgeDelay    = 500 * time.Millisecond
	minHedgeDelay = 100 * time.Millisecond
	maxHedgeDelay = 4 * time.Second

	// Backoff applies after every endpoint has failed twice. A request that a crash interrupted resumes at once.
	minBackoff = 25 * time.Millisecond
	maxBackoff = time.Second

	shortAttempt   = 6 * time.Second  // longer than a node waits for a leader
	longAttempt    = 16 * time.Second // longer than a node takes to report an unknown outcome
	maxWaitAttempt = time.Minute      // longer than a node holds a waiting request

	// A frozen node looks like a long wait, so a waiting request is refreshed: the new attempt takes over the place
	// in the queue, and the previous one returns wait-again if its node is alive. Each refresh is a write, so the
	// interval grows with the number of waiters.
	minRefresh       = time.Second
	maxRefresh       = 30 * time.Second
	refreshPerWaiter = 5 * time.Millisecond
)

// schedule decides when and where a request's attempts are sent, and what their failures add up to.
type schedule struct {
	ctx     context.Context
	client  *Client
	request request
	began   time.Time
	end     time.Time // no new round of attempts starts after it

	next     time.Time // when the next attempt is due; zero if none is
	endpoint int       // of the newest attempt
	failOver bool      // the next attempt goes to the next endpoint

	attempts   int  // started so far, which is also the number of the newest
	open       int  // attempts without a result
	newestOpen bool // the newest is one of them
	closing    bool // the client is closed: no attempt follows
	noRefresh  bool // the request is queued at a v0.1.0 node: only a failed attempt is followed by another

	// These restart when a node confirms that the request is queued.
	since      time.Time
	failovers  int
	refusals   int // of a key that came from a file
	backoff    time.Duration
	retryAfter time.Duration

	last    *failure // the most informative failure
	inDoubt bool     // some attempt may have been applied
}

func newSchedule(ctx context.Context, c *Client, r request) schedule {
	now := time.Now()
	return schedule{
		ctx: ctx, client: c, request: r, began: now, end: now.Add(r.wait).Add(c.config.RetryFor),
		endpoint: int(c.preferred.Load()), since: now,
	}
}

// started records a new attempt, and schedules the one that follows if there is no response.
func (s *schedule) started() (number, endpoint int) {
	c := s.client
	if s.failOver {
		from := s.endpoint
		s.endpoint = (from + 1) % len(c.endpoints)
		c.preferred.CompareAndSwap(int64(from), int64(s.endpoint))
		if s.failovers++; s.failovers >= len(c.endpoints) {
			c.suspectConnections()
		}
	}
	s.attempts++
	s.open++
	s.newestOpen = true
	switch {
	case s.request.once || c.config.OneAttempt || s.noRefresh:
		s.stop()
	case s.request.wait > 0 && s.attempts == 1:
		s.refreshIn(s.limit(s.refreshInterval(0)))
	default:
		s.failOverIn(max(hedgeDelay, s.request.patience, min(time.Since(s.since)/2, maxHedgeDelay)))
	}
	return s.attempts, s.endpoint
}

// failed records an attempt's failure, and reschedules the next attempt.
func (s *schedule) failed(number int, f *failure) {
	s.open--
	if number == s.attempts {
		s.newestOpen = false
	}
	s.inDoubt = s.inDoubt || f.outcome == unknown || f.outcome == queued
	if s.last == nil || f.fromNode || !s.last.fromNode || s.last.outcome == queued {
		s.last = f
	}
	if f.outcome == queued {
		s.noRefresh = f.noRefresh
	}
	if f.outcome != unknown { // that node lost its leader, and holds the next attempt until there is another
		s.retryAfter = max(s.retryAfter, f.err.RetryAfter)
	}
	if f.keyRefused {
		s.refusals++
	}
	// An overload passes, so it is worth waiting out to learn what became of another attempt.
	resolvable := f.err.Code == lease.CodeTooBusy && (s.inDoubt || s.open > 0)

	switch {
	case s.ctx.Err() != nil, s.closing, s.noRefresh && s.newestOpen:
		s.stop()
	case f.outcome == queued && s.newestOpen:
		s.refreshIn(s.refreshInterval(f.err.Position))
	case f.outcome == queued:
		s.refreshIn(minBackoff)
	case s.client.config.OneAttempt, s.request.once && s.inDoubt, f.outcome == rejected && !resolvable:
		s.stop()
	case s.refusals > len(s.client.endpoints): // every endpoint has had a key that was read after the first refusal
		s.stop()
	case number != s.attempts: // already hedged
	case !s.endOfRound():
		s.failOverIn(0)
	default:
		s.failOverIn(max(s.retryAfter, s.backoff/2+rand.N(s.backoff+1)))
		s.retryAfter, s.backoff = 0, min(max(2*s.backoff, minBackoff), maxBackoff)
	}
}

// endOfRound reports whether the next failover returns to the endpoint that was tried first.
func (s *schedule) endOfRound() bool { return (s.failovers+1)%len(s.client.endpoints) == 0 }

func (s *schedule) failOverIn(d time.Duration) {
	d = s.limit(d)
	untried := s.failovers+1 < len(s.client.endpoints)
	if !untried && !s.request.persistent && time.Until(s.end) < d {
		s.stop()
		return
	}
	s.next, s.failOver = time.Now().Add(d), true
}

func (s *schedule) refreshIn(d time.Duration) {
	s.next, s.failOver = time.Now().Add(d), false
	s.since, s.failovers, s.refusals, s.backoff, s.retryAfter = s.next, 0, 0, 0, 0
}

func (s *schedule) stop() { s.next = time.Time{} }

// limit shortens the delay before an attempt to suit the deadline of each caller that will still be waiting.
func (s *schedule) limit(d time.Duration) time.Duration {
	if due, ok := s.ctx.Deadline(); ok {
		d = min(d, s.maxDelay(due))
	}
	for _, one := range s.request.callers {
		if due, ok := one.ctx.Deadline(); ok && one.ctx.Err() == nil && s.maxDelay(due) < time.Until(due) {
			d = min(d, s.maxDelay(due))
		}
	}
	return d
}

// maxDelay leaves time for several attempts before due: a load balancer may pick the failed node more than once.
func (s *schedule) maxDelay(due time.Time) time.Duration {
	share := time.Duration(8)
	if s.request.patience > 0 {
		share = 2
	}
	return max(due.Sub(s.began)/share, minHedgeDelay)
}

func (s *schedule) refreshInterval(position int) time.Duration {
	return refreshInterval(max(position, int(s.client.waits.Load())))
}

func refreshInterval(waiters int) time.Duration {
	return min(max(time.Duration(waiters)*refreshPerWaiter, minRefresh), maxRefresh)
}

// prefer sends later requests to the endpoint that responded after a failover.
func (s *schedule) prefer(endpoint int) {
	if s.failovers > 0 {
		s.client.preferred.Store(int64(endpoint))
	}
}

// err returns the error of a request whose attempts have all failed.
func (s *schedule) err() *lease.Error {
	if s.inDoubt {
		return unsettled(s.last.err)
	}
	return s.last.err
}

func (c *Client) attemptTimeout(r request) time.Duration {
	switch {
	case c.config.AttemptTimeout > 0:
		return c.config.AttemptTimeout + r.wait
	case r.wait > 0 || r.once || r.patience > 0:
		return longAttempt + min(r.wait, maxWaitAttempt)
	default:
		return shortAttempt
	}
}
