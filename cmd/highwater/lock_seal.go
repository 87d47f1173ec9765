package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/guards"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

const (
	// minSealWait is the lowest time limit for the seals, which otherwise get what is left of --wait. The seals need a
	// limit, because a host that is stuck in one would keep the lease, and all other hosts would silently skip the job.
	minSealWait = 30 * time.Second
	// minDrainTime is the least time that a seal waits for a proxy that is draining, which means waiting for a write
	// with an older token. By default, a proxy lets that write run for DefaultQuarantine, aborts it, and then blocks
	// the resource for another DefaultQuarantine.
	minDrainTime = 2*fencehttp.DefaultQuarantine + minSealWait
	// sealRetryDelay is the pause between attempts to seal. It is short, because a busy guard has already made the
	// previous attempt wait.
	sealRetryDelay = 100 * time.Millisecond
)

// sealTarget is one --seal of the lock command.
type sealTarget struct {
	target  guards.Target
	present fence.SealFunc
}

// parseSealTargets validates the values of --seal. kong does not parse them, because its errors quote the value of
// an environment variable, password included.
func parseSealTargets(ctx context.Context, values []string, flags tlsLoader) ([]sealTarget, error) {
	targets := make([]sealTarget, len(values))
	for i, value := range values {
		t := &targets[i]
		err := t.target.UnmarshalText([]byte(value))
		if err != nil {
			return nil, lease.BadRequest("--seal", "%v", err)
		}
		t.target.Trust(flags.load)
		t.present, err = t.target.Sealer(ctx)
		if bad, ok := errors.AsType[*lease.Error](err); ok && bad.Field == "TARGET" {
			return nil, hint.With(lease.BadRequest("--seal", "%s: %s", t.target, bad.Detail), "%s", hint.Of(err))
		} else if err != nil {
			return nil, t.failure(err)
		}
	}
	return targets, nil
}

// sealAll presents the token of ctx to each target in turn. It omits the holder's name, because a guard that has seen a
// name rejects the job's writes if they present the token under another name.
//
// limit is the time for all targets together. A proxy that is waiting for an older write gets at least minDrainTime,
// which does not count against the other targets.
func sealAll(ctx context.Context, targets []sealTarget, limit time.Duration, note func(string)) error {
	tokens := fence.Tokens(ctx)
	for i := range tokens {
		tokens[i].Holder = ""
	}
	ctx = fence.WithToken(ctx, tokens...)
	end := time.Now().Add(limit)
	for _, t := range targets {
		began := time.Now()
		allowed := limit
		announced := false
		retry := func(err error) bool {
			lost, disconnected := errors.AsType[guards.Disconnected](err)
			if disconnected && !announced {
				announced = true
				note(fmt.Sprintf("retrying for up to %v to seal %s: %v", allowed.Round(time.Second), t.target, lost))
			}
			return disconnected || errors.Is(err, fence.ErrBusy)
		}
		err := t.seal(ctx, end, func(err error) bool { return retry(err) && !isDraining(err) })
		if isDraining(err) {
			allowed = max(end.Sub(began), minDrainTime)
			reason, _ := errors.AsType[*lease.Error](err)
			note(fmt.Sprintf("waiting up to %v to seal %s: %s", allowed.Round(time.Second), t.target, reason.Detail))
			err = t.seal(ctx, began.Add(allowed), retry)
			end = end.Add(min(time.Since(began), minDrainTime))
		}
		if late, ok := errors.AsType[sealTimeout](err); ok {
			err = fmt.Errorf("gave up after %v: %w", allowed.Round(time.Second), late.error)
		}
		if err != nil {
			return t.failure(err)
		}
	}
	return nil
}

// sealTimeout holds the last error of a seal whose time ran out.
type sealTimeout struct{ error }

// seal presents the token. It retries until the time end, for as long as retry accepts the error.
func (t sealTarget) seal(ctx context.Context, end time.Time, retry func(error) bool) error {
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	err := t.present(ctx)
	for retry(err) && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-time.After(sealRetryDelay):
			// If ctx cuts an attempt short, keep the previous attempt's error, which says more.
			if next := t.present(ctx); next == nil || ctx.Err() == nil {
				err = next
			}
		}
	}
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return sealTimeout{err}
	}
	return err
}

// isDraining reports whether a proxy is waiting for an older write, or for the end of a quarantine.
func isDraining(err error) bool { return errors.Is(err, &lease.Error{Code: lease.CodeDraining}) }

// failure returns the error for a failed seal. It does not wrap cause, because the code of cause could select an exit
// code that wrongly suggests a problem with the lease.
func (t sealTarget) failure(cause error) error {
	remedy := hint.Of(cause)
	if stale, ok := errors.AsType[*fence.StaleTokenError](cause); ok && stale.HighWater == 0 {
		remedy = "check that the proxy's --authority is the cluster in --endpoints"
	} else if errors.Is(cause, fence.ErrFenced) {
		remedy = "to see whether this cluster issued the mark, run highwater fence status TARGET with --endpoints; " +
			"the tokens of highwater dev are below those of a real cluster"
	}
	return hint.With(fmt.Errorf("%s: %v", t.target, cause), "%s", t.target.Complete(remedy))
}
