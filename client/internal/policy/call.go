package policy

import (
	"cmp"
	"slices"
	"time"
)

const (
	// HedgeDelay is the usual time after which a silent attempt is hedged: it stays open while another goes to the
	// next endpoint.
	HedgeDelay = 500 * time.Millisecond
	// MinDelay is the lower limit of the delays that are computed as a fraction of a call's timeout.
	MinDelay       = 100 * time.Millisecond
	longHedgeDelay = 4 * time.Second
	maxHedgeDelay  = 8 * time.Second

	// MinBackoff is the backoff after the second round of attempts. A round tries every endpoint once, and the first
	// round is followed by no backoff.
	MinBackoff = 25 * time.Millisecond
	// MaxBackoff limits the backoff, which doubles after each round of attempts.
	MaxBackoff = time.Second
	// A call whose timeout is below shortTimeout cannot afford to obey the Retry-After that nodes send during a
	// failover, and retries sooner.
	shortTimeout = 4 * time.Second
	// nodeRetryAfter is the Retry-After that nodes send during a failover.
	nodeRetryAfter = time.Second
	// briefRetryAfter caps the Retry-After that a waiting acquire or a release obeys. After a longer pause, the acquire
	// could lose its position in the queue, and the release could run out of time for a retry.
	briefRetryAfter = 4 * time.Second
	// minNodes is how many nodes the cluster is assumed to have at least. Fewer endpoints than that may be load
	// balancers.
	minNodes = 3

	// KeyGrace is how long a call keeps retrying after 401 responses, if its API key may still be accepted: by another
	// node, or once the key's file has been replaced.
	KeyGrace = 10 * time.Second
)

// RefreshInterval is how often a waiting acquire is resent to its node. Without that, the client could not tell a
// frozen node from a long wait. Each resend is a write, so the interval grows with the number of waiters.
func RefreshInterval(waiters int) time.Duration {
	return min(max(time.Duration(waiters)*5*time.Millisecond, time.Second), 30*time.Second)
}

// Call schedules the attempts of one API call, but sends nothing itself. The code that sends them calls Start whenever
// the time Due has come. It reports a success or a final refusal to Settled, and any other result to Failed. If Settled
// is never called, that code calls GiveUp once Over is true or the application has stopped waiting.
type Call struct {
	Request
	// Waiters is how many of the client's acquires are waiting in the cluster's queues. The code that sends the attempts
	// keeps it current.
	Waiters int
	// Due is when the next attempt starts, or Never.
	Due time.Duration

	cluster  *Cluster
	began    time.Duration
	newest   Attempt
	open     []Attempt
	failOver bool // the next attempt goes to the next endpoint
	avoided  bool // the call has failed over, so the endpoint that finally responds becomes the preferred one
	inDoubt  bool // an attempt that has ended may have been applied
	refused  bool // an attempt's failure has ended the call, and the attempts that are still open are not awaited

	// This group of fields tracks the failures since the call began, or since a node last confirmed that the waiting
	// acquire is queued.
	since       time.Duration
	failovers   int
	refusals    int   // the number of Busy responses and 401s
	refusers    []int // the endpoints that have sent a 401
	oldKeyUntil int   // attempts up to this number began before the first 401, and may have used an outdated API key
	backoff     time.Duration
	retryAfter  time.Duration // the longest Retry-After in the current pass over the endpoints
	// brief is set if a failure in the current pass over the endpoints had a Retry-After of at most briefRetryAfter.
	brief bool
}

// Begin returns a call whose first attempt is due.
func (c *Cluster) Begin(now time.Duration, r Request) Call {
	return Call{Request: r, Due: now, cluster: c, began: now, since: now, newest: Attempt{Endpoint: c.Preferred()}}
}

// Start returns the attempt to send now, or false if that attempt is postponed. In both cases it sets Due to the time
// at which to call Start again.
func (c *Call) Start(now time.Duration) (Attempt, bool) {
	h, endpoints := c.cluster.current(now), c.cluster.size()
	a := Attempt{Number: c.newest.Number + 1, Endpoint: c.newest.Endpoint, Sent: now}
	hopeless := c.Kind == Write && c.Timeout-(now-c.began) < h.sustained
	if c.failOver {
		c.cluster.Avoid(a.Endpoint)
		c.avoided, a.Retry, a.Hedge = true, true, c.newestOpen()
		if a.Hedge && (hopeless || c.throttled(h) && now-c.newest.Sent < longHedgeDelay) {
			c.failOverIn(now, MinDelay)
			return Attempt{}, false
		}
		c.failovers++
		a.Endpoint, a.Reconnect = (a.Endpoint+1)%endpoints, c.failovers >= c.cluster.listed
	}
	c.newest, c.open = a, append(c.open, a)
	if c.Kind == Write {
		c.cluster.wrote(now, hopeless)
	}
	if a.Number == 1 && c.sampled() && c.cluster.recheck(now) {
		h.latency, h.sustained = 0, 0
	}
	switch {
	case c.Once:
		c.Due = Never
	case c.Kind == Wait && a.Number == 1:
		c.refreshIn(now, min(RefreshInterval(c.Waiters), c.share(8)))
	default:
		c.failOverIn(now, c.hedgeDelay(now, h))
	}
	return a, true
}

func (c *Call) hedgeDelay(now time.Duration, h health) time.Duration {
	// Send a second, concurrent attempt after at most an eighth of the timeout. That leaves time for several attempts,
	// which are needed because a load balancer may pick the failed node more than once.
	delay := min(max(HedgeDelay, (now-c.since)/2), longHedgeDelay, c.share(8))
	if c.reachedMajority() {
		delay = min(longHedgeDelay, c.share(3))
	}
	latency := h.latency
	if c.Kind == Renewal || c.Kind == Wait {
		// Use the latency of a lasting slowdown instead of the recent peak. One slow response must not delay the failover
		// of a renewal or a waiting acquire.
		latency = h.sustained
	}
	return min(max(delay, c.Patience, min(2*latency, maxHedgeDelay)), c.share(2))
}

// reachedMajority reports whether every endpoint has been tried, and a majority of the configured endpoints have an
// open attempt. Any majority of a working cluster includes a healthy node, so further attempts would gain little. It is
// false with one or two configured endpoints, which may be load balancers.
func (c *Call) reachedMajority() bool {
	listed, reached := c.cluster.listed, 0
	for endpoint := range listed {
		if slices.ContainsFunc(c.open, func(a Attempt) bool { return a.Endpoint == endpoint }) {
			reached++
		}
	}
	return listed >= minNodes && c.failovers+1 >= c.cluster.size() && 2*reached > listed
}

// Settled ends the call, because attempt a has succeeded or has received a final refusal (the outcome Decided).
func (c *Call) Settled(now time.Duration, a Attempt) {
	if c.avoided {
		c.cluster.Prefer(a.Endpoint)
	}
	if c.sampled() {
		c.cluster.sample(now, a.Sent)
	}
	c.cluster.refund()
}

// Failed records an attempt that got neither a success nor a final refusal, and schedules the next attempt, if any.
func (c *Call) Failed(now time.Duration, a Attempt, f Failure) {
	c.open = slices.DeleteFunc(c.open, func(other Attempt) bool { return other.Number == a.Number })
	c.inDoubt = c.inDoubt || f.Outcome == Unknown || f.Outcome == Queued
	c.retryAfter, c.brief = max(c.retryAfter, f.RetryAfter), c.brief || f.RetryAfter <= briefRetryAfter
	switch f.Outcome {
	case Busy:
		c.refusals++
	case KeyUnknown, KeyRefused:
		if !slices.Contains(c.refusers, a.Endpoint) {
			c.refusers = append(c.refusers, a.Endpoint)
		}
		if a.Number > c.oldKeyUntil {
			c.refusals++
		}
		c.oldKeyUntil = cmp.Or(c.oldKeyUntil, c.newest.Number)
	}
	switch {
	case c.final(now, f.Outcome):
		c.Due = Never
		// In two cases, end the call without waiting for its other open attempts. A read changes nothing, so there is
		// no outcome to learn. A waiting acquire whose API key was refused could not renew a lease, even if another
		// attempt were granted one.
		c.refused = c.Kind == Read || (c.Kind == Wait && f.Outcome.blamesKey())
	case f.Outcome == Queued && c.newestOpen():
		c.refreshIn(now, RefreshInterval(max(f.Position, c.Waiters)))
	case f.Outcome == Queued:
		c.refreshIn(now, MinBackoff)
	case a.Number != c.newest.Number:
		// A newer attempt has already started, so the failure of this older attempt schedules no retry.
	case (c.failovers+1)%c.cluster.size() != 0:
		c.failOverIn(now, 0)
	default:
		c.failOverIn(now, c.pause(now))
		c.retryAfter, c.brief, c.backoff = 0, false, min(max(2*c.backoff, MinBackoff), MaxBackoff)
	}
}

// final reports whether no attempt should follow one with this outcome.
func (c *Call) final(now time.Duration, o Outcome) bool {
	switch o {
	case Rejected, Denied:
		return true
	case Busy:
		// Retry after Busy if another attempt may have been applied, to learn its outcome. A waiting acquire also tries
		// each node, because the limit on waiters is per node.
		return !c.InDoubt() && (c.Kind != Wait || c.refusals >= max(c.cluster.size(), minNodes))
	case KeyUnknown, KeyRefused:
		// Whether every endpoint has had an attempt since the first 401. The first 401 itself does not count, because
		// an API key from a file is read again after it, and may have changed.
		triedAll := c.refusals > c.cluster.size()
		// If only a minority of the endpoints has refused the API key, keep trying. The others may accept the key, but be
		// unable to respond while they elect a leader.
		minority := 2*len(c.refusers) < c.cluster.size()
		awaitsFile := o == KeyRefused && c.Kind == Wait && c.InDoubt()
		inGrace := (minority || awaitsFile || c.mayBeQueued()) && now-c.since < KeyGrace
		return triedAll && !inGrace
	}
	return c.Once && c.inDoubt
}

// mayBeQueued reports whether the call is a waiting acquire with an open attempt at an endpoint that has not refused
// the API key.
func (c *Call) mayBeQueued() bool {
	return c.Kind == Wait && slices.ContainsFunc(c.open, func(a Attempt) bool { return !slices.Contains(c.refusers, a.Endpoint) })
}

// pause returns how long to wait before the endpoints are tried again, after each has failed.
func (c *Call) pause(now time.Duration) time.Duration {
	random := c.cluster.random()
	limit := scale(min(c.share(8), time.Hour), 1-random/4)
	backoff := min(scale(c.backoff, 0.5+random), limit)
	if c.throttled(c.cluster.current(now)) {
		backoff = scale(MaxBackoff, 0.5+random)
	}
	asked := c.retryAfter
	if c.brief || c.Kind == Wait || c.Kind == Release {
		asked = min(asked, briefRetryAfter)
	}
	asked = scale(asked, 1+random/4)
	if c.Kind == Renewal || c.Timeout < shortTimeout && c.retryAfter <= nodeRetryAfter {
		asked = min(asked, limit)
	}
	return max(backoff, asked)
}

// Over reports whether the call has failed.
func (c *Call) Over() bool { return c.refused || len(c.open) == 0 && c.Due == Never }

// Refused reports whether an attempt's failure has ended the call, without a wait for the attempts that are still open.
// That happens to a read that must not be retried, and to a waiting acquire whose API key was refused. The caller
// should return that failure's error, even if InDoubt is true.
func (c *Call) Refused() bool { return c.refused }

// InDoubt reports whether some attempt may have been applied, or may yet be.
func (c *Call) InDoubt() bool { return c.Kind != Read && (c.inDoubt || len(c.open) > 0) }

// Open returns the number of attempts that have not failed.
func (c *Call) Open() int { return len(c.open) }

// GiveUp ends a call that got no final response. Its attempts after the first are charged to the client's retry budget;
// see fullBudget.
func (c *Call) GiveUp(now time.Duration) { c.cluster.charge(now, c.failovers) }

func (c *Call) throttled(h health) bool { return h.budget == 0 && (c.Kind == Read || c.Kind == Write) }

// sampled reports whether the call's duration shows the latency of a commit.
func (c *Call) sampled() bool { return c.Kind != Read && c.Kind != Wait }

func (c *Call) newestOpen() bool {
	return len(c.open) > 0 && c.open[len(c.open)-1].Number == c.newest.Number
}

// share returns one nth of the timeout.
func (c *Call) share(n time.Duration) time.Duration { return max(c.Timeout/n, MinDelay) }

func (c *Call) failOverIn(now, d time.Duration) {
	c.Due, c.failOver = now+d, true
	if c.failovers+1 >= c.cluster.size() && c.Due-c.began >= c.RetryFor {
		c.Due = Never
	}
}

// refreshIn schedules a waiting acquire to be resent to the same node after d, and resets the counts of failures. A
// working node responds to the previous attempt with Queued when the new attempt arrives, so silence reveals a frozen
// node.
func (c *Call) refreshIn(now, d time.Duration) {
	c.Due, c.failOver, c.brief, c.refusers = now+d, false, false, nil
	c.since, c.failovers, c.refusals, c.oldKeyUntil, c.backoff, c.retryAfter = c.Due, 0, 0, 0, 0, 0
}

func scale(d time.Duration, factor float64) time.Duration { return time.Duration(float64(d) * factor) }
