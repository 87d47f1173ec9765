package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

// Renew extends a lease.
func (n *Node) Renew(ctx context.Context, r lease.RenewRequest) (lease.Lease, error) {
	command := fsm.Renew{Resource: r.Resource, Token: r.Token, TTL: r.TTL.Milliseconds(), Caller: r.Caller}
	result, err := n.writeValid(ctx, r.Check(), command)
	if err != nil {
		return lease.Lease{}, err
	}
	result.Lease.Resource = r.Resource // name the requested resource, because a lease can have several
	return result.Lease, nil
}

// Release ends a lease. Repeating it succeeds for as long as the history records the release.
func (n *Node) Release(ctx context.Context, r lease.ReleaseRequest) error {
	_, err := n.writeValid(ctx, r.Check(), fsm.Release{Resource: r.Resource, Token: r.Token, Caller: r.Caller})
	return err
}

// Revoke ends a lease on an operator's behalf and returns its token. replayed reports that an earlier request with the
// same idempotency key was applied, and that this is its result.
func (n *Node) Revoke(ctx context.Context, r lease.RevokeRequest) (_ lease.Token, replayed bool, _ error) {
	command := fsm.Revoke{Resource: r.Resource, Token: r.Token, Reason: r.Reason, Key: r.Key, Caller: r.Caller}
	result, err := n.writeValid(ctx, r.Check(), command)
	return result.Token, result.Replayed, err
}

// Next allocates values of a sequence. A retry without an idempotency key can leave a gap.
func (n *Node) Next(ctx context.Context, r lease.NextRequest) (lease.Range, error) {
	result, err := n.writeValid(ctx, r.Check(), fsm.Next{Sequence: r.Name, Count: int64(r.Count), Key: r.Key, Caller: r.Caller})
	return result.Range, err
}

// StartSequence sets the next value of a sequence. created is false if the sequence existed and was frozen.
func (n *Node) StartSequence(ctx context.Context, r lease.StartRequest) (_ lease.Sequence, created bool, _ error) {
	result, err := n.writeValid(ctx, r.Check(), fsm.StartSequence{Sequence: r.Name, Start: r.Start, Key: r.Key, Caller: r.Caller})
	result.Sequence.Replayed = result.Replayed
	if err == nil {
		result.Sequence.Start = lease.StartExplicit
	}
	return result.Sequence, result.Created, err
}

// DeleteSequence deletes a sequence. replayed reports that an earlier request with the same idempotency key has already
// done so.
func (n *Node) DeleteSequence(ctx context.Context, r lease.DeleteSequenceRequest) (replayed bool, _ error) {
	result, err := n.writeValid(ctx, r.Check(), fsm.DeleteSequence{Sequence: r.Name, Key: r.Key, Caller: r.Caller})
	return result.Replayed, err
}

// CreateSession creates a session.
func (n *Node) CreateSession(ctx context.Context, r lease.CreateSessionRequest) (lease.Session, error) {
	command := fsm.CreateSession{Holder: r.Holder, TTL: r.TTL.Milliseconds(), Key: r.Key, Caller: r.Caller}
	rand.Read(command.ID[:]) // generated once, so that a resent command finds the session instead of creating another
	result, err := n.writeValid(ctx, r.Check(), command)
	return result.Session, err
}

// RenewSession extends a session.
func (n *Node) RenewSession(ctx context.Context, r lease.RenewSessionRequest) (lease.Session, error) {
	result, err := n.writeValid(ctx, r.Check(), fsm.RenewSession{ID: r.Session, TTL: r.TTL.Milliseconds(), Caller: r.Caller})
	return result.Session, err
}

// EndSession ends a session with its leases and waiters. replayed reports that an earlier request with the same
// idempotency key has already done so.
func (n *Node) EndSession(ctx context.Context, r lease.EndSessionRequest) (replayed bool, _ error) {
	result, err := n.writeValid(ctx, r.Key.Check(), fsm.EndSession{ID: r.Session, Key: r.Key, Caller: r.Caller})
	return result.Replayed, err
}

// Batch executes operations in one log entry and returns their results in order. An invalid operation fails the whole
// batch. The error's Field then starts with operations[N], where N is that operation's index.
func (n *Node) Batch(ctx context.Context, r lease.BatchRequest) ([]lease.OperationResult, error) {
	command := fsm.Batch{Key: r.Key, Caller: r.Caller}
	if err := r.Key.Check(); err != nil {
		return nil, err
	}
	if len(r.Operations) < 1 || len(r.Operations) > lease.MaxOperations {
		return nil, lease.BadRequest("operations", "must be 1 to %d, not %d", lease.MaxOperations, len(r.Operations))
	}
	command.Commands = make([]fsm.Command, 0, len(r.Operations))
	for i, o := range r.Operations {
		one, err := operation(o)
		if bad, ok := errors.AsType[*lease.Error](err); ok {
			at := *bad
			at.Field = fmt.Sprintf("operations[%d].%s", i, bad.Field)
			return nil, &at
		} else if err != nil {
			return nil, err
		}
		command.Commands = append(command.Commands, one)
	}
	result, err := n.write(ctx, command)
	if err != nil {
		return nil, err
	}
	if len(result.Batch) != len(r.Operations) {
		return nil, malformed(fmt.Errorf("%d results for %d operations", len(result.Batch), len(r.Operations)))
	}
	all := make([]lease.OperationResult, len(result.Batch))
	for i, one := range result.Batch {
		if renewed := r.Operations[i].Renew; renewed != nil && one.Err == nil {
			one.Lease.Resource = renewed.Resource // name the requested resource, as Renew does
		}
		all[i] = lease.OperationResult{Err: one.Err, Lease: one.Lease, Range: one.Range, Replayed: result.Replayed}
	}
	return all, nil
}

func operation(o lease.Operation) (fsm.Command, error) {
	switch {
	case o.Acquire != nil:
		r := o.Acquire
		if r.Wait != 0 {
			return nil, lease.BadRequest("wait_ms", "must not be given in a batch")
		}
		return acquireCommand(r), r.Check()
	case o.Renew != nil:
		r := o.Renew
		return fsm.Renew{Resource: r.Resource, Token: r.Token, TTL: r.TTL.Milliseconds()}, r.Check()
	case o.Release != nil:
		return fsm.Release{Resource: o.Release.Resource, Token: o.Release.Token}, o.Release.Check()
	case o.Next != nil:
		return fsm.Next{Sequence: o.Next.Name, Count: int64(o.Next.Count)}, o.Next.Check()
	}
	return nil, lease.BadRequest("op", "must be acquire, renew, release or next")
}

// writeValid returns invalid, the result of the request's Check, if that is not nil. Otherwise it calls write.
func (n *Node) writeValid(ctx context.Context, invalid error, command fsm.Command) (fsm.Result, error) {
	if invalid != nil {
		return fsm.Result{}, invalid
	}
	return n.write(ctx, command)
}

// write submits a command and returns its result.
func (n *Node) write(ctx context.Context, command fsm.Command) (fsm.Result, error) {
	encode, err := n.encoder(ctx, command)
	if err != nil {
		return fsm.Result{}, err
	}
	result, _, err := n.send(ctx, requestFor(command), encode)
	return result, err
}

// send submits a request that yields an fsm.Result. uncertain reports that an earlier attempt may have been
// applied too.
func (n *Node) send(ctx context.Context, r request, encode func([]byte) []byte) (
	result fsm.Result, uncertain bool, err error,
) {
	c := n.freeLists.call(r)
	c.data = encode(c.data)
	c, err = n.submit(ctx, r, c)
	if err != nil {
		return result, true, err
	}
	defer n.freeLists.free(c)
	result = c.result
	switch {
	case c.refused != nil:
		return result, c.uncertain, c.refused
	case c.raw != nil:
		if result, err = fsm.DecodeResult(c.raw); err != nil {
			return result, c.uncertain, malformed(err)
		}
	}
	if c.uncertain {
		if result.Err != nil && !provesNotApplied(r, result.Err) {
			return fsm.Result{}, true, n.unknownAfterRefusal(result.Err)
		}
		// An earlier attempt of this batch may have been applied, and may itself be why an operation fails now. Report
		// each such error as an unknown outcome. A replayed batch needs no change, because it has the results of its
		// only execution.
		for i, one := range result.Batch {
			if one.Err != nil && !result.Replayed && !provesNotApplied(r, one.Err) {
				result.Batch[i].Err = n.unknownAfterRefusal(one.Err)
			}
		}
	}
	if result.Err != nil {
		return fsm.Result{}, c.uncertain, n.explainFull(result.Err)
	}
	for i, one := range result.Batch {
		if explained := n.explainFull(one.Err); explained != one.Err {
			result.Batch[i].Err = explained
		}
	}
	return result, c.uncertain, nil
}

// provesNotApplied reports whether the refusal of a request's last attempt proves that no earlier attempt succeeded.
// Some refusals do not, because an earlier attempt can cause them, for example by using up a limit or removing the
// member.
func provesNotApplied(r request, refusal *lease.Error) bool {
	if r.unkeyed && (refusal.Code == lease.CodeLeaseHeld || refusal.Code == lease.CodeSessionLost) {
		return false // an earlier attempt of this acquire may have got a lease that has ended since
	}
	return r.kind != callMembers && refusal.Applied != lease.AppliedNo &&
		refusal.Code != lease.CodeTooBusy && refusal.Reason != lease.ReasonForgotten
}

// unknownAfterRefusal returns the error for a request that was refused after an attempt with an unknown outcome.
func (n *Node) unknownAfterRefusal(refusal *lease.Error) *lease.Error {
	leader := n.leader.current().node
	return &lease.Error{
		Code: lease.CodeOutcomeUnknown, Applied: lease.AppliedUnknown, Leader: leader, RetryAfter: time.Second,
		Detail: refusal.Error() + "; an earlier attempt may have been applied", Procedure: refusal.Procedure,
	}
}

// featureLevel returns the cluster's feature level. If this node's state is below wanted, it first makes sure
// that the state is current.
func (n *Node) featureLevel(ctx context.Context, wanted int) (int, error) {
	if level := n.machine.Info().Level; level >= wanted {
		return level, nil
	}
	for end := time.Now().Add(holdTime); ; {
		// Retry while the error is too-busy, which a new cluster returns until it has a floor.
		err := n.catchUp(ctx)
		if !errors.Is(err, lease.ErrTooBusy) || time.Now().After(end) || !task.Sleep(ctx, maxBackoff) {
			return n.machine.Info().Level, err
		}
	}
}

// encoder returns a function that appends a command in a form that every member can read. It refuses a command that
// the cluster's feature level lacks.
func (n *Node) encoder(ctx context.Context, command fsm.Command) (_ func([]byte) []byte, err error) {
	level, required := 1, fsm.TraitsOf(command).Level()
	if required > 1 || fsm.HasQuota(command) {
		level, err = n.featureLevel(ctx, max(required, fsm.LevelTenants))
	}
	if refusal := fsm.RequireLevel(level, required); err == nil && refusal != nil {
		err = refusal
	}
	return func(dst []byte) []byte { return fsm.AppendCommandAt(dst, command, level) }, err
}
