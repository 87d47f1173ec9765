package conform

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// sealAndRestart checks that a seal rejects older tokens, and that marks survive a restart of the store.
func (r *run) sealAndRestart() {
	path := r.mainPath()
	a, b := r.writeAsFirst("", path)
	before := r.observe(r.Resource)
	sealErr := r.seal(b)
	if errors.Is(sealErr, errors.ErrUnsupported) {
		r.skip("a mark without data (11): this target cannot seal")
		r.expectWrite(caseLargerToken, path, "B writes", b)
	} else {
		what := fmt.Sprintf("B (%d) seals and writes nothing", b.Number)
		r.expectState(caseSeal, "", what, r.Resource, sealErr, writtenBy(b, before.value))
		r.expectRejection(caseSeal, path, "A writes late, before B wrote", r.Resource, a)
	}
	if r.Restart == nil {
		r.skip("a restart of the store (9): name a command with --restart")
		return
	}
	// Raise the mark just before the restart, by a write and, if the target can, by a seal. A store may keep a mark
	// that was raised in one of these ways, and lose a mark that was raised in the other.
	r.expectWrite(caseLargerToken, path, "B writes, right before the restart", b)
	lateName, late, currentName, current := "A", a, "B", b
	if sealErr == nil {
		lateName, late, currentName, current = "B", b, "C", r.acquire(r.Resource, "C")
		if err := r.seal(current); err != nil {
			r.recordNotAccepted(caseSeal, fmt.Sprintf("C (%d) seals and writes nothing", current.Number), err)
		}
	}
	before = r.observe(r.Resource)
	after := must(r, r.restart)
	r.record(Result{Case: caseRestart, What: "the store has restarted", Expected: before.String(), Seen: after.String(),
		OK: after.matches(before)})
	for _, path := range r.target.Paths() {
		r.expectRejection(caseRestart, path, lateName+" writes late, after the restart", r.Resource, late)
		r.expectNeedsToken(caseRestart, path, "a write without a token, after the restart")
	}
	r.expectWrite(caseRestart, path, currentName+" writes, after the restart", current)
}

// restart restarts the store, and returns the resource's state as soon as it can be read.
func (r *run) restart() (state, error) {
	if err := r.Restart(r.ctx); err != nil {
		return state{}, fmt.Errorf("the store could not be restarted: %w", err)
	}
	ctx, cancel := context.WithTimeout(r.ctx, restartTimeout)
	defer cancel()
	for {
		poll := *r // a copy, so that a failed read does not end the run
		poll.ctx = ctx
		after := poll.observe(r.Resource)
		if poll.err == nil {
			return after, nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return state{}, fmt.Errorf("the store does not respond after its restart: %w", poll.err)
		}
	}
}
