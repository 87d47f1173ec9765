package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// leaveTimeout bounds leaving a queue while the node shuts down.
const leaveTimeout = 10 * time.Second

var errUnconfirmedGrant = errors.New("the leader has not confirmed the grant")

// Acquire grants free resources or a slot of a pool, or queues for them for up to r.Wait.
//
// Without an idempotency key, the wait is capped at --max-wait. Cancelling ctx immediately gives up the queue
// position, or an undelivered grant from the queue.
//
// With a key, the position and the grant are kept for a retry for [lease.WaitAgainGrace] after ctx is cancelled,
// --max-wait passes ([lease.ReasonWaitAgain]) or the node becomes unready. A retry with a zero Wait leaves the queue
// immediately, or returns the lease if it has been granted.
func (n *Node) Acquire(ctx context.Context, r lease.AcquireRequest) (lease.Lease, error) {
	if err := r.Check(); err != nil {
		return lease.Lease{}, err
	}
	keyed := r.Key.Text != ""
	if !keyed {
		r.Wait = min(r.Wait, n.cfg.MaxWait)
	}
	command := acquireCommand(&r)
	command.Node, command.Key, command.Caller = n.cfg.NodeID, r.Key, r.Caller
	// All attempts share one ID, so a retry finds the lease or queue position of an earlier one.
	rand.Read(command.Request[:])
	if r.Wait == 0 {
		result, err := n.write(ctx, command)
		return result.Lease, err
	}

	boxed := fsm.Command(command) // converted to the interface once, to save allocations
	encode, err := n.encoder(ctx, boxed)
	if err != nil {
		return lease.Lease{}, err
	}
	w := n.waits.add(command.Request)
	begun, how := time.Now(), requestFor(boxed)
	// Send the acquire. If it is queued, its result comes from a later log entry, and two things need care:
	//   - A grant that only this node's own state shows is verified with the leader, because that state may have
	//     diverged.
	//   - If send has retried after an unknown outcome (uncertain), both attempts may have been queued. The duplicate
	//     is abandoned, unless the client is to wait again: its retry then takes over the duplicate's position.
	result, uncertain, err := n.send(ctx, how, encode)
	if result.Queued {
		w.queued.Store(true)
		result, err = n.awaitGrant(ctx, w, begun, r.Wait, keyed)
		if token := result.Lease.Token; token != 0 && token != w.confirmed.Load() {
			result, err = n.verifyGrant(ctx, result)
		}
		if uncertain && result.Err != nil && result.Err.Reason == lease.ReasonWaitAgain {
			// The result tells the client to retry and keep waiting. But this node may have sent the request twice, so
			// the second attempt may still be in the queue. Move the result into err, so that the code below does not
			// take the wait as ended. That code keeps the queue position for the client's retry.
			err = result.Err
		} else if uncertain && err == nil {
			result, err = n.abandonDuplicate(ctx, how, command.Request, result)
		}
	}
	// If the state machine refused the request, or ended its wait without a grant, there is nothing to clean up.
	if err == nil && result.Err != nil {
		n.waits.remove(command.Request)
		if !keyed && w.queued.Load() && endedEarly(result.Err, command) {
			return lease.Lease{}, unavailable("the wait was interrupted, because the node is stopping or was cut off from the leader")
		}
		return lease.Lease{}, result.Err
	}
	// No grant is delivered if the client has gone, must retry to continue its wait, or gets an unknown outcome. In
	// each case the request may still be queued, or may have been granted. So its queue position or lease must be
	// abandoned, unless the client's retry takes it over.
	var e *lease.Error
	if ctx.Err() != nil ||
		errors.As(err, &e) && (e.Reason == lease.ReasonWaitAgain || e.Applied == lease.AppliedUnknown) {
		if keyed && !w.queued.Load() {
			// This request has an idempotency key and is not known to be queued, so do not abandon it. It may be a
			// delayed duplicate of an attempt whose lease the client already uses, and abandoning it would end that
			// lease. If it did queue, the leader removes it once this node's keepalives no longer list it.
			n.waits.remove(command.Request)
		} else {
			n.abandonLater(command.Request, keyed)
		}
		return lease.Lease{}, cmp.Or(err, ctx.Err())
	}
	// The client gets the grant, or an error that proves that the request changed nothing.
	n.waits.remove(command.Request)
	if w.queued.Load() && err == nil {
		n.metrics.waits.Observe(result.Lease.Waited.Seconds())
	}
	return result.Lease, err
}

// endedEarly reports whether a waiter was removed from its queue before its wait had run out. The state machine reports
// that as lease-held, like a wait that has run out. A client without an idempotency key would not retry after that
// error, so the caller must replace it.
func endedEarly(err *lease.Error, c fsm.Acquire) bool {
	return err.Code == lease.CodeLeaseHeld && err.Waited.Milliseconds() < c.Wait
}

// acquireCommand converts the fields that an acquire has both alone and in a batch.
func acquireCommand(r *lease.AcquireRequest) fsm.Acquire {
	return fsm.Acquire{
		Resources: r.Resources(), Holder: r.Holder, TTL: r.TTL.Milliseconds(), Metadata: r.Metadata,
		Session: r.Session, Wait: r.Wait.Milliseconds(), LockDelay: r.LockDelay.Milliseconds(),
		Limit: int32(r.Limit), MinHold: int32(r.MinHold.Milliseconds()),
	}
}

// awaitGrant waits for the log entry that grants a queued request or ends its wait, and returns the result.
func (n *Node) awaitGrant(
	ctx context.Context, w *wait, begun time.Time, limit time.Duration, keyed bool,
) (fsm.Result, error) {
	// The state machine ends the wait at limit. If no result has arrived responseTimeout later, the outcome is unknown.
	timeout := limit + responseTimeout
	again := keyed && limit > n.cfg.MaxWait
	if again {
		timeout = n.cfg.MaxWait
	}
	timer := time.NewTimer(time.Until(begun.Add(timeout)))
	defer timer.Stop()
	var unready <-chan struct{}
	if keyed { // only a request with an idempotency key can resume its wait on another node
		unready = n.waits.unready.Listen()
	}
	var why error
	select {
	case <-unready:
		why = &lease.Error{
			Code: lease.CodeOutcomeUnknown, Applied: lease.AppliedUnknown, RetryAfter: time.Second,
			Detail:    "the node became unready during the wait",
			Procedure: "retry on another node with the same idempotency key",
		}
	case r := <-w.ended:
		return r, nil
	case <-ctx.Done():
		why = ctx.Err()
	case <-n.ctx.Done():
		why = n.failure(ctx, errStopping, true)
	case <-n.waits.draining:
		if keyed {
			why = n.waitAgain(w.id, begun)
			break
		}
		return n.leaveQueue(ctx, w)
	case <-timer.C:
		why = n.failure(ctx, errNoResponse, true)
		if again {
			why = n.waitAgain(w.id, begun)
		}
	}
	select {
	case r := <-w.ended: // prefer a result that arrived just as the wait was interrupted or timed out
		return r, nil
	default:
		return fsm.Result{}, why
	}
}

// verifyGrant asks the leader about a grant that this node has found only in its own state, which may have diverged. It
// is rarely needed, because the leader also sends each grant to the waiter's node, and that message usually arrives
// first.
func (n *Node) verifyGrant(ctx context.Context, result fsm.Result) (fsm.Result, error) {
	grant := result.Lease
	known, _, err := n.GetToken(ctx, grant.Token, false)
	if err != nil || known.Holder != grant.Holder || !known.GrantedAt.Equal(grant.GrantedAt) {
		return fsm.Result{}, n.failure(ctx, errUnconfirmedGrant, true)
	}
	return result, nil
}

// waitAgain returns the response that tells a client to resume its wait.
func (n *Node) waitAgain(id lease.RequestID, begun time.Time) *lease.Error {
	e := n.machine.Query(fsm.Places{Requests: []lease.RequestID{id}}).Places[0].Waits
	// If this node's state does not show the request in a queue, yet or any more, build a response with default values.
	if e == nil {
		e = &lease.Error{Code: lease.CodeLeaseHeld, Reason: lease.ReasonWaitAgain, Position: 1, RetryAfter: time.Second}
	}
	e.Detail = "the request is still queued"
	e.Procedure = "retry with the same idempotency key within 5 s to keep the queue position"
	// The state machine's waiting time (e.Waited) counts only up to its last entry, so report the time that this
	// attempt has taken if that is longer.
	e.Waited = max(e.Waited, time.Since(begun))
	return e
}

// EndWaits responds to all waiting requests before the node stops. Requests with an idempotency key keep their position
// for a retry on another node, and the others leave the queue and fail with [lease.CodeNoLeader]. It is idempotent.
func (n *Node) EndWaits() { n.waits.drain() }

// leaveQueue removes a waiter from its queue, and returns its result. If the waiter was granted at the same moment,
// that lease ends too, and is reported as lost.
func (n *Node) leaveQueue(ctx context.Context, w *wait) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	if _, err := n.write(ctx, fsm.Abandon{Request: w.id}); err != nil {
		// The Abandon has failed, so the request may still be queued, and may yet be granted. Report an unknown
		// outcome, even if the Abandon itself is known not to have been applied.
		return fsm.Result{}, n.failure(context.Background(), errStopping, true)
	}
	select {
	case r := <-w.ended:
		if r.Err == nil {
			r = fsm.Result{Err: &lease.Error{
				Code: lease.CodeLeaseLost, Reason: lease.ReasonAbandoned,
				Detail: "the grant was abandoned because the node is shutting down",
			}}
		}
		return r, nil
	case <-ctx.Done():
	case <-n.ctx.Done():
	}
	return fsm.Result{}, n.failure(context.Background(), errStopping, true)
}

// abandonDuplicate cleans up after an acquire that this node sent twice, because the first outcome was unknown. result
// is how the wait ended, but may belong to the first attempt, while the second has queued again or been granted.
// abandonDuplicate abandons any such queue position or lease, and returns the result for the client.
func (n *Node) abandonDuplicate(ctx context.Context, how request, id lease.RequestID, result fsm.Result) (
	fsm.Result, error,
) {
	if err := n.catchUp(ctx); err != nil {
		return fsm.Result{}, n.failure(ctx, errNoResponse, true)
	}
	p := n.machine.Query(fsm.Places{Requests: []lease.RequestID{id}}).Places[0]
	duplicate := p.Waits != nil || p.Granted.Token != result.Lease.Token
	if duplicate {
		if _, err := n.write(ctx, fsm.Abandon{Request: id}); err != nil {
			return fsm.Result{}, n.failure(ctx, errNoResponse, true)
		}
		// The Abandon has ended whatever this request held. So if result is a grant, its lease no longer exists, and
		// the client gets an unknown outcome instead. Either that lease had ended before the second attempt queued, or
		// this node's state was wrong about the duplicate, and the Abandon has ended the lease.
		if result.Err == nil {
			return fsm.Result{}, n.failure(ctx, errUnconfirmedGrant, true)
		}
	}
	// Report an unknown outcome instead of the refusal, because another attempt of this request may have been granted a
	// lease, which has ended or been abandoned since.
	if result.Err != nil && (duplicate || how.unkeyed && !provesNotApplied(how, result.Err)) {
		return fsm.Result{}, n.unknownAfterRefusal(result.Err)
	}
	return result, nil
}

// abandonLater gives up the queue position or grant of a client that has gone. A request with an idempotency key first
// gets time for the client's retry, which replaces the request ID and so makes the Abandon a no-op.
func (n *Node) abandonLater(id lease.RequestID, keyed bool) {
	started := n.spawn(func() {
		defer n.waits.remove(id)
		for rounds := 0; keyed && rounds < maxMissedKeepalives; {
			if !n.sleep(keepaliveInterval) {
				return // this node is stopping; the leader removes the waiter once its keepalives end
			}
			if n.leader.current().known() { // count only time with a leader, because no retry can succeed without one
				rounds++
			}
		}
		// Retry the Abandon until it succeeds: no other node knows that the grant was not delivered.
		for ok := true; ok; ok = n.sleep(keepaliveInterval) {
			_, err := n.write(n.ctx, fsm.Abandon{Request: id})
			if err == nil || n.ctx.Err() != nil {
				return
			}
			n.logger.Debug("failed to abandon wait; retrying", "error", err)
		}
	})
	if !started {
		n.waits.remove(id)
	}
}
