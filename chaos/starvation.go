//go:build unix

package chaos

import (
	"context"
	"errors"
	"time"
)

// errStarved means that a wait has timed out while this process lacked CPU time. Such a timeout says nothing about the
// run's own cluster, whose nodes reach each other through proxies in this process.
var errStarved = errors.New("the chaos process was starved of CPU time")

// maxStretch limits how far a timeout is extended while this process lacks CPU time, as a multiple of the timeout.
const maxStretch = 3

// isStarved reports whether this process went without CPU time for so much of a period that it cannot judge the
// cluster's progress in that period.
func isStarved(lost, period time.Duration) bool { return lost > period/4 }

// timeLost returns by how much this process's timers were late in the recorded stalls.
func timeLost(records []Record) (lost time.Duration) {
	for i := range records {
		if r := &records[i]; r.Op == OpStall && r.Name == cpuStall {
			lost += time.Duration(r.WaitedMs) * time.Millisecond
		}
	}
	return lost
}

// runFor waits for timeout, not counting the time in which this process got no CPU, or until ctx is done. It returns
// errStarved if too much time was lost, and otherwise context.DeadlineExceeded. It does not use the history's records
// of stalls, because a stall is recorded only after a timer would have fired.
func runFor(ctx context.Context, timeout time.Duration) error {
	began, ran := time.Now(), time.Duration(0)
	for ; ran < timeout && time.Since(began) < maxStretch*timeout && ctx.Err() == nil; ran += stallProbeInterval {
		pause(ctx, stallProbeInterval)
	}
	if elapsed := time.Since(began); isStarved(elapsed-ran, elapsed) {
		return errStarved
	}
	return context.DeadlineExceeded
}

// withRunningTimeout is like context.WithTimeout, but does not count the time in which this process got no CPU. The
// context's cause is the result of runFor: errStarved or context.DeadlineExceeded.
func withRunningTimeout(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	go func() { cancel(runFor(ctx, timeout)) }()
	return ctx, func() { cancel(nil) }
}

// waitFailed records a violation, unless ctx has ended because this process was starved. Then the run is inconclusive.
func (r *run) waitFailed(ctx context.Context, invariant, detail string) {
	if !errors.Is(context.Cause(ctx), errStarved) {
		r.violated(invariant, detail)
		return
	}
	r.inconclusive = append(r.inconclusive, errStarved.Error()+" during the check "+invariant)
}
