package cluster

import (
	"context"
	"time"

	"github.com/highwater/highwater/lease"
)

// routeLayer is the part of a Node that gets each request to the leader, which is either this node or another.
type routeLayer struct {
	leadLayer
	forwardClient forwardClient
	forwardServer forwardServer
}

// submit sends c to the leader, retrying until there is a result, and returns the call that has the result. It takes at
// most LeaderWait plus responseTimeout. What follows an attempt depends on its outcome:
//
//   - Done: that is the result.
//   - Refused before the log: that is the result, unless an earlier attempt may have been applied.
//   - Not applied: retry, until no leader has accepted the request for LeaderWait.
//   - Unknown: retry within the same limit if the request is retryable. From then on, any failure has an unknown
//     outcome.
//
// A retry is immediate if the leader has changed, and otherwise follows a backoff.
func (n *routeLayer) submit(ctx context.Context, r request, c *call) (*call, error) {
	w := deadline{node: n, ctx: ctx, end: time.Now().Add(n.cfg.LeaderWait + responseTimeout)}
	defer w.stop()
	var (
		unknown bool        // an attempt may have been applied
		since   time.Time   // since when no leader has accepted the request
		refused *leaderView // the last leader that did not accept the request
		backoff = minBackoff
	)
	for {
		if ctx.Err() != nil || !time.Now().Before(w.end) {
			return nil, n.failure(ctx, errNoLeader, unknown)
		}
		l := n.leader.current()
		if !l.known() {
			if since.IsZero() {
				since = time.Now()
			}
			if err := w.awaitLeader(l, since.Add(n.cfg.LeaderWait)); err != nil {
				return nil, n.failure(ctx, err, unknown)
			}
			continue
		}
		if refused != nil && !refused.same(l) {
			since, backoff = time.Time{}, minBackoff // a new leader gets the full LeaderWait
		}
		sent := time.Now()
		n.dispatch(l, c)
		got, err := w.awaitOutcome(l, c, r.retryable)
		switch {
		case err != nil: // there is no outcome, because the wait for it was cut short
		case got == outcomeDone, got == outcomeRefused && !unknown:
			c.uncertain = unknown
			return c, nil
		case got == outcomeRefused:
			// An earlier attempt may have been applied, so this refusal is not the result.
			c.refused, c.raw = nil, nil
		}
		// Remember if this attempt may have been applied. A read changes nothing, so it never counts as applied.
		unknown = unknown || got == outcomeUnknown && r.kind != callRead
		if err == errLeaderChanged {
			// Retry with the new leader at once. That is safe, because awaitOutcome returns errLeaderChanged only if
			// the request is retryable or was never sent.
			c = c.clone()
			continue
		}
		if err != nil {
			return nil, n.failure(ctx, err, unknown)
		}
		if unknown && !r.retryable {
			return nil, n.failure(ctx, errNoResponse, true)
		}
		if got == outcomeUnknown {
			c = c.clone() // the failed attempt may still be using c
		} else {
			c.state.Store(callWaiting)
		}
		refused = l
		if since.IsZero() {
			since = sent
		}
		until := time.Now().Add(backoff)
		if last := since.Add(n.cfg.LeaderWait); until.After(last) {
			if !time.Now().Before(last) {
				return nil, n.failure(ctx, errNoLeader, unknown)
			}
			until = last
		}
		backoff = min(2*backoff, maxBackoff)
		if err := w.awaitLeader(l, until); err != nil && err != errNoLeader {
			return nil, n.failure(ctx, err, unknown)
		}
	}
}

// dispatch hands a call to the proposer or the forwarding connection, or finishes it as not applied.
func (n *routeLayer) dispatch(l *leaderView, c *call) {
	if !l.self {
		c.term = l.term
		if conn := n.forwardClient.connect(l); conn == nil || !conn.add(c) {
			c.finish(outcomeNotApplied)
		}
		return
	}
	switch p := n.proposerFor(l.term); {
	case p != nil && c.kind == callMembers:
		n.up.serveMembers(c)
	case p == nil || !p.queue.add(c):
		c.finish(outcomeNotApplied)
	}
}

// deadline bounds all the waiting of one request, with a single timer.
type deadline struct {
	node  *routeLayer
	ctx   context.Context
	end   time.Time
	timer *time.Timer
}

func (w *deadline) until(t time.Time) <-chan time.Time {
	if t.After(w.end) {
		t = w.end
	}
	if w.timer == nil {
		w.timer, _ = w.node.freeLists.timers.Get().(*time.Timer)
	}
	if w.timer == nil {
		w.timer = time.NewTimer(time.Until(t))
	} else {
		w.timer.Reset(time.Until(t))
	}
	return w.timer.C
}

func (w *deadline) stop() {
	if w.timer != nil {
		w.timer.Stop()
		w.node.freeLists.timers.Put(w.timer)
	}
}

// awaitLeader waits until the leader or the term differs from l, and then returns nil. At time t it returns
// errNoLeader.
func (w *deadline) awaitLeader(l *leaderView, t time.Time) error {
	select {
	case <-l.changed:
		return nil
	case <-w.until(t):
		return errNoLeader
	case <-w.ctx.Done():
		return w.ctx.Err()
	case <-w.node.ctx.Done():
		return errStopping
	}
}

// awaitOutcome waits for a call that was sent to l. After an error, the call must not be reused.
//
// When another leader appears, a retryable or unsent call returns errLeaderChanged at once, and any other call waits
// for oldLeaderGrace. A time without a leader causes no retry, because the same leader may return.
func (w *deadline) awaitOutcome(l *leaderView, c *call, retryable bool) (outcome, error) {
	changed := l.changed
	limit := time.Now().Add(responseTimeout)
	timer := w.until(limit)
	for {
		var reason error
		select {
		case <-c.done:
			return c.outcome, nil
		case <-changed:
			now := w.node.leader.current()
			changed = now.changed
			switch {
			case !now.known():
				timer = w.until(time.Now().Add(min(time.Until(limit), w.node.cfg.LeaderWait)))
			case now.same(l):
				timer = w.until(limit)
			case retryable:
				reason = errLeaderChanged
			case c.withdraw():
				return outcomeNotApplied, errLeaderChanged
			default:
				changed = nil
				timer = w.until(time.Now().Add(min(time.Until(limit), oldLeaderGrace)))
			}
		case <-timer:
			reason = errNoResponse
		case <-w.ctx.Done():
			reason = w.ctx.Err()
		case <-w.node.ctx.Done():
			reason = errStopping
		}
		if reason == nil {
			continue
		}
		if c.withdraw() {
			return outcomeNotApplied, reason
		}
		select {
		case <-c.done: // the outcome arrived at the same moment
			return c.outcome, nil
		default:
		}
		if c.link != nil {
			c.link.forget(c)
		}
		return outcomeUnknown, reason
	}
}

// failure returns the error for a request without a result. unknown means that it may have been applied.
func (n *routeLayer) failure(ctx context.Context, err error, unknown bool) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	e := unavailable(err.Error())
	if quarantined := n.divergence.quarantined.Load(); quarantined != nil {
		*e = *quarantined
	}
	e.Leader = n.leader.current().node
	if err == errNoLeader && e.Leader != "" {
		e.Detail = "the leader, " + e.Leader + ", is not accepting requests"
	}
	if unknown {
		e.Code, e.Applied = lease.CodeOutcomeUnknown, lease.AppliedUnknown
		e.Detail += "; the request may have been applied"
	}
	return e
}
