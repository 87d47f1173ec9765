// Package gate orders the writes to each resource by their tokens. It knows nothing about HTTP.
//
// A resource's gate rejects tokens below the mark, and makes a larger token wait until the requests of smaller tokens
// have finished. If the outcome of a request is unknown, the service may still be running it, so its token is
// quarantined: for a fixed time, larger tokens wait as if the request were in flight.
package gate

import (
	"context"
	"sync"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/writer"
	"github.com/highwater/highwater/internal/overload"
	"github.com/highwater/highwater/lease"
)

// The names under which a Set reports timeouts, aborts and quarantines to its overload.Limiter.
const (
	limitDrain      overload.Limit = "drain_timeout"
	limitAbort      overload.Limit = "blocking_request"
	limitQuarantine overload.Limit = "quarantine"
)

// gate is the state of one resource. It stays in memory while it is in use, and shortly afterwards.
type gate struct {
	resource string
	// refs counts the callers of Set.lock that use this gate, and is guarded by Set.mu. At zero, nobody holds mu, and
	// the gate may be dropped from memory.
	refs int

	mu       sync.Mutex
	loaded   bool          // whether mark has been read from the store
	mark     fence.Mark    // the stored mark, without the minimum mark applied
	inFlight map[int64]int // the number of admitted, unfinished requests, by token
	recorded int64         // the token that is saved on disk as possibly in flight, or 0

	blockedSince time.Time       // when a larger token began to wait for inFlight, or zero
	superseded   context.Context // cancelled when a larger token begins to wait
	supersede    context.CancelFunc
	aborted      context.Context // cancelled when a larger token has waited for the duration Set.quarantine
	abort        context.CancelFunc

	quarantined   int64 // the largest token with an unknown outcome
	quarantineEnd time.Time

	lastFinish time.Time
	finished   chan struct{} // closed and replaced whenever a request finishes
}

func newGate(resource string) *gate {
	g := &gate{resource: resource, inFlight: map[int64]int{}, finished: make(chan struct{})}
	g.unblock()
	return g
}

// block notes that a larger token waits for the requests in flight, if there are any.
func (g *gate) block() {
	if len(g.inFlight) > 0 && g.blockedSince.IsZero() {
		g.blockedSince = time.Now()
		g.supersede()
	}
}

// unblock resets a gate that has no requests in flight. It forgets that a larger token has waited, and creates fresh
// contexts superseded and aborted for the next requests.
func (g *gate) unblock() {
	g.blockedSince = time.Time{}
	g.superseded, g.supersede = context.WithCancel(context.Background())
	g.aborted, g.abort = context.WithCancel(context.Background())
}

// hasOlder reports whether the service may be running a request with a smaller token.
func (g *gate) hasOlder(token int64) bool {
	if g.quarantined != 0 && g.quarantined < token && time.Now().Before(g.quarantineEnd) {
		return true
	}
	for other := range g.inFlight {
		if other < token {
			return true
		}
	}
	return false
}

// Ticket is an admitted request. Larger tokens wait until Finish is called.
type Ticket struct {
	// Superseded is cancelled as soon as a larger token waits for the request.
	Superseded context.Context
	// Aborted is cancelled when the request has blocked a larger token for too long and must be interrupted.
	Aborted context.Context

	set   *Set
	token fence.Token
}

// Enter raises the mark to t, waits for older requests, and admits a request. The error is a *fence.StaleTokenError,
// a *fence.ConflictError, a *lease.Error with the code draining or internal, or the error of ctx.
func (s *Set) Enter(ctx context.Context, t fence.Token) (Ticket, error) {
	g, unlock := s.lock(t.Resource)
	defer unlock()
	if err := s.admit(ctx, g, t, true, s.drainTimeout); err != nil {
		return Ticket{}, err
	}
	g.inFlight[t.Number]++
	return Ticket{g.superseded, g.aborted, s, t}, nil
}

// Check returns the error with which the current mark rejects t, if it does. It changes nothing.
func (s *Set) Check(t fence.Token) error {
	mark, err := s.Mark(t.Resource)
	if err != nil {
		return &lease.Error{Code: lease.CodeInternal, Applied: lease.AppliedNo, Detail: err.Error()}
	}
	_, err = writer.Admit(t, mark)
	return err
}

// futileWait limits the wait of a seal that is certain to time out, because larger tokens are blocked for longer than
// its timeout. Such a seal fails early, so that its caller gets the reason before it gives up.
const futileWait = 10 * time.Second

// Seal raises the mark to t, and waits up to timeout for older requests to finish. Unlike Enter, it admits no request.
// Its errors are those of Enter.
func (s *Set) Seal(ctx context.Context, t fence.Token, timeout time.Duration) error {
	g, unlock := s.lock(t.Resource)
	defer unlock()
	if max(time.Until(g.quarantineEnd), time.Until(s.delayEnd)) > timeout {
		timeout = min(timeout, futileWait)
	}
	return s.admit(ctx, g, t, false, timeout)
}

// Finish ends a request. Its outcome is known if the service has responded completely or never received it.
func (t Ticket) Finish(outcomeKnown bool) {
	// This is the gate that admitted the request, because a gate stays in memory while it has requests in flight.
	g, unlock := t.set.lock(t.token.Resource)
	defer unlock()
	token := t.token.Number
	g.inFlight[token]--
	if g.inFlight[token] == 0 {
		delete(g.inFlight, token)
	}
	if len(g.inFlight) == 0 && !g.blockedSince.IsZero() {
		g.unblock()
	}
	g.lastFinish = time.Now()
	if !outcomeKnown {
		g.quarantined, g.quarantineEnd = max(g.quarantined, token), g.lastFinish.Add(t.set.quarantine)
		t.set.limits.Reached(limitQuarantine, "a request's outcome is unknown", "resource", g.resource)
	}
	close(g.finished)
	g.finished = make(chan struct{})
}

// admit raises the mark of a locked gate to t, and waits up to limit for older requests. forward means that a request
// follows, so admit also saves on disk that t is in flight.
func (s *Set) admit(ctx context.Context, g *gate, t fence.Token, forward bool, limit time.Duration) error {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	if err := s.load(g); err != nil {
		return &lease.Error{Code: lease.CodeInternal, Applied: lease.AppliedNo, Detail: err.Error()}
	}
	for {
		mark, err := writer.Admit(t, s.effective(g.mark))
		if err != nil {
			return err
		}
		// If the proxy has just started, delay the token while an earlier proxy's requests may still run. Do not raise
		// the mark yet. The token would then equal the mark, and such a token can skip this delay, so a retry would get
		// through.
		if left := time.Until(s.delayEnd); left > 0 && (t.Number > g.mark.Number || s.delayAll) {
			// Start timing this token's wait now, although the token is first delayed because the proxy has just
			// started. Older requests in flight are aborted once a larger token has waited too long, and the delay must
			// count as waiting.
			g.block()
			const cause = "the proxy has just started, and an earlier proxy's requests may still run"
			if err := s.sleep(ctx, g, left, timeout.C, s.delayEnd, cause); err != nil {
				return err
			}
			continue
		}
		blocked, record := g.hasOlder(t.Number), int64(0)
		if !blocked && forward && g.recorded != t.Number {
			record = t.Number
		}
		// The mark must be durable before the request waits or is forwarded.
		if err := s.save(g, mark, record); err != nil || !blocked {
			return err
		}
		if err := s.wait(ctx, g, timeout.C); err != nil {
			return err
		}
	}
}

// wait unlocks g until an older request may have finished. If the requests in flight have kept larger tokens waiting
// for the duration s.quarantine, it aborts them.
func (s *Set) wait(ctx context.Context, g *gate, timeout <-chan time.Time) error {
	next := time.Until(g.quarantineEnd)
	cause := "the resource is in quarantine because the outcome of an older write is unknown"
	if len(g.inFlight) > 0 {
		cause = "an older write is in progress"
		g.block()
		if next = time.Until(g.blockedSince.Add(s.quarantine)); next <= 0 && g.aborted.Err() == nil {
			g.abort()
			s.limits.Reached(limitAbort, "aborted requests that blocked a larger token", "resource", g.resource)
		}
	} else if next <= 0 {
		return nil // the quarantine has ended while admit saved the mark, so no event is left to wait for
	}
	return s.sleep(ctx, g, next, timeout, g.quarantineEnd, cause)
}

// sleep unlocks the gate until a request finishes, or for next if that is positive. If timeout fires first, it returns
// a draining error with cause as its detail, and a RetryAfter that lasts until retryAt.
func (s *Set) sleep(
	ctx context.Context, g *gate, next time.Duration, timeout <-chan time.Time, retryAt time.Time, cause string,
) error {
	finished, retryAfter := g.finished, max(time.Until(retryAt), time.Second)
	var recheck <-chan time.Time
	if next > 0 {
		recheck = time.After(next)
	}
	g.mu.Unlock()
	defer g.mu.Lock()
	select {
	case <-finished:
	case <-recheck:
	case <-ctx.Done():
		return ctx.Err()
	case <-timeout:
		s.limits.Reached(limitDrain, "a request waited too long for older ones", "resource", g.resource)
		return &lease.Error{Code: lease.CodeDraining, RetryAfter: retryAfter, Detail: cause}
	}
	return nil
}
