package client

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/highwater/highwater/internal/once"
	"github.com/highwater/highwater/lease"
)

// RunOnce calls work under a lease, unless the run has already succeeded, and reports whether it called work. Every
// host calls it with the same name for the run, such as today's date. The hosts hold the lease one after another, for
// up to r.Wait, until work returns nil on one of them. The success is recorded for 24 hours as the lease
// RESOURCE/.done/RUN, as highwater lock --once does.
//
// The error is nil if the run has succeeded on any host. If work fails, RunOnce returns its error. The error is
// [lease.ErrLeaseHeld] if the wait ran out, and the cause of [Held.Context] if that context ended before work returned
// nil. The other errors are those of [Client.Hold]. If the success cannot be recorded, RunOnce logs a warning, and
// another host may repeat the run.
//
// r.Wait is required. r cannot have a MinHold, Limit, Replacing or Key.
func (c *Client) RunOnce(ctx context.Context, r lease.AcquireRequest, run string, work func(*Held) error) (ran bool, err error) {
	record, err := once.Name("run", r.Resource, run)
	if err := cmp.Or(checkAcquire(&r), checkRunOnce(r), err); err != nil {
		return false, err
	}
	limit := waitLimit{time.Now(), r.Wait}
	held, err := c.holdUnlessDone(ctx, r, record, limit)
	if held == nil {
		return false, err
	}
	defer held.Close()
	if err := work(held); err != nil {
		return true, err
	}
	if held.Context().Err() != nil {
		// The lease's context has ended, so work may have returned nil without finishing. Record no success.
		return true, context.Cause(held.Context())
	}
	success := lease.AcquireRequest{Resource: record, Holder: r.Holder, TTL: once.DefaultKeep}
	if err := once.Record(ctx, c, success, limit.left()); err != nil {
		slog.Warn("highwater: cannot record a success, so another host may repeat the run", "record", record, "error", err)
	}
	return true, nil
}

func checkRunOnce(r lease.AcquireRequest) error {
	switch {
	case r.Wait == 0:
		return lease.BadRequest("Wait", "is required: it is the time for which this host stands by to take over")
	case r.MinHold != 0 || r.Limit != 0 || r.Replacing != 0 || r.Key.Text != "":
		return lease.BadRequest("run", "cannot be combined with MinHold, Limit, Replacing or Key")
	}
	return nil
}

// holdUnlessDone acquires the lease for a run that has not succeeded yet. record is the name of the lease that marks
// the run's success. If that lease exists, holdUnlessDone returns nil and no error.
func (c *Client) holdUnlessDone(ctx context.Context, r lease.AcquireRequest, record string, limit waitLimit) (*Held, error) {
	check := func() error {
		if _, done, err := once.Find(ctx, c, record); !done {
			return err
		}
		return once.ErrSucceeded
	}
	var held *Held
	err := once.TakeTurn(check, func() (again bool, err error) {
		r.Wait = limit.left()
		if held, err = c.Hold(ctx, r); err != nil {
			return false, err
		}
		if err = check(); err == nil {
			if held.Context().Err() == nil {
				return false, nil
			}
			err = endedUnused(context.Cause(held.Context()))
		}
		_ = held.Close() // if the release fails, the lease expires
		return once.IsOutage(err) && ctx.Err() == nil && limit.left() > 0, err
	})
	switch err {
	case nil:
		return held, nil
	case once.ErrSucceeded:
		return nil, nil
	}
	return nil, err
}
