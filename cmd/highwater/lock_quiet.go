package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// explainSkip returns the error to print when the job is skipped because the lease is held, or nil to print nothing.
// --quiet hides a skip only if the holder is not overdue (see findOverdue). A run that hangs would otherwise stop a
// schedule in silence.
func (l lockJob) explainSkip(ctx context.Context, held error) error {
	if !l.Quiet {
		return held
	}
	holder, found, err := l.findOverdue(ctx)
	if err != nil {
		return fmt.Errorf("%w; cannot tell whether the holder is an earlier run: %v", held, err)
	} else if !found {
		return nil
	}
	return hint.With(fmt.Errorf("skipped, because %q has held %s since %s, which is before this period",
		holder.Holder, holder.Resource, holder.GrantedAt.UTC().Format(time.RFC3339)),
		"stop that run if it hangs or has left a process behind, and limit the runs with --max-hold")
}

// findOverdue returns a lease that has been held for longer than a run is expected to take: --min-hold, or with --once
// twice --wait. Without either flag, no lease is overdue.
func (l lockJob) findOverdue(ctx context.Context) (_ lease.Lease, found bool, _ error) {
	period := l.MinHold
	if l.Once != nil {
		// Allow twice --wait, because the holder may have started up to one --wait before this host began to wait.
		period = 2 * l.Wait
	}
	if period == 0 {
		return lease.Lease{}, false, nil
	}
	holders, err := l.holders(ctx)
	for _, holder := range holders {
		// A lease that was granted within the expected length of a run is not overdue. Testing only whether its minimum
		// hold has ended would be wrong: a node that has not applied the grant yet reports no minimum hold.
		if time.Since(holder.GrantedAt) <= period {
			continue
		}
		if info, err := l.authority.Token(ctx, holder.Token); err != nil || info.MinHoldRemaining == 0 {
			return holder, err == nil, err
		}
	}
	return lease.Lease{}, false, err
}

// holders returns the live lease of the resource, or with --limit the live leases of the pool's slots.
func (l lockJob) holders(ctx context.Context) (holders []lease.Lease, _ error) {
	name := string(l.Name)
	if l.Limit == nil {
		holder, err := l.authority.Get(ctx, name)
		if errors.Is(err, lease.ErrNotHeld) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		return []lease.Lease{holder}, nil
	}
	for holder, err := range l.authority.List(ctx, name+"/") {
		if err != nil {
			return nil, err
		}
		if pool, slot, ok := lease.SplitSlot(holder.Resource); ok && pool == name && slot < *l.Limit {
			holders = append(holders, holder)
		}
	}
	return holders, nil
}
