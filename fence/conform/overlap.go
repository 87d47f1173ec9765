package conform

import (
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/fence"
)

// overlaps keeps one holder's write open while another holder presents its token.
func (r *run) overlaps() {
	t, ok := r.target.(Opener)
	if !ok {
		r.skip("writes at the same time (25 to 28): this target cannot hold one open")
		return
	}
	resource, path := r.Resource+"/overlap", r.mainPath()
	a, b := r.acquirePair(resource, "")
	r.expectWrite(caseFirstToken, path, "A writes", a)
	began := time.Now()
	_ = r.seal(a) // time an uncontended seal, to learn how long a writer takes if nothing blocks it
	r.blockedTime = max(minBlockedTime, blockedFactor*time.Since(began))

	pending, _ := r.open(t, caseAbortedWrite, "B begins a write", b)
	if pending == nil {
		return
	}
	if err := pending.Abort(r.ctx); errors.Is(err, errors.ErrUnsupported) {
		// The store cannot undo the aborted write with the newer token b: the mark stays raised, and in some stores the
		// written value stays too. Read that state, so that it is not later reported as an unexpected change.
		r.observe(resource)
		r.expectRejection(caseAbortedWrite, path, "A writes, after B began, raised the mark and gave up", resource, a)
		a, b = r.acquirePair(resource, "")
		r.expectWrite(caseFirstToken, path, "A writes", a)
	} else {
		r.err = err
		r.expectWrite(caseAbortedWrite, path, "A writes, after B began and gave up", a)
	}
	r.sealDuringWrite(t, caseOpenLaterWrite, a, b)
	a, b = r.acquirePair(resource, "")
	r.sealDuringWrite(t, caseOpenFirstWrite, a, b)
	a, b = r.acquirePair(resource, "")
	r.expectWrite(caseFirstToken, path, "A writes", a)
	r.lateWriteDuringWrite(t, a, b)
}

// open begins a write of a new value. If the guard does not admit it, open records that and returns nil.
func (r *run) open(t Opener, number int, what string, token fence.Token) (pending Pending, value string) {
	value = r.newValue()
	err := r.attempt(func() (err error) {
		pending, err = t.Open(r.ctx, token.Resource, value, token)
		return err
	})
	if err != nil {
		r.recordNotAccepted(number, what, err)
		return nil, ""
	}
	return pending, value
}

// commitDuring starts rival, and commits an open write once rival has returned or seems blocked. It returns both
// errors, and whether rival returned before the commit.
func (r *run) commitDuring(pending Pending, rival func() error) (overtook bool, commitErr, rivalErr error) {
	done := make(chan error, 1)
	go func() { done <- rival() }()
	select {
	case rivalErr = <-done:
		return true, pending.Commit(r.ctx), rivalErr
	case <-time.After(r.blockedTime):
		commitErr = pending.Commit(r.ctx)
		return false, commitErr, <-done
	}
}

// lateWriteDuringWrite checks that a write with the older token a fails while a write with the newer token b is open.
func (r *run) lateWriteDuringWrite(t Opener, a, b fence.Token) {
	pending, value := r.open(t, caseLateDuringWrite, "B begins a write", b)
	if pending == nil {
		return
	}
	path, late := r.mainPath(), r.newValue()
	writeLate := func() error { return r.target.Write(r.ctx, path, a.Resource, late, a) }
	_, commitErr, lateErr := r.commitDuring(pending, writeLate)
	after, want := r.observe(a.Resource), writtenBy(b, value)
	r.record(Result{
		Case: caseLateDuringWrite, Path: path,
		What:     fmt.Sprintf("A (%d) writes late during an open write of B (%d)", a.Number, b.Number),
		Expected: "rejected or busy, " + want.String(),
		Seen:     verdict(lateErr) + ", " + after.String(),
		OK:       commitErr == nil && (isRejection(lateErr) || errors.Is(lateErr, fence.ErrBusy)) && after.matches(want),
	})
	r.expectRejection(caseLateDuringWrite, path, "A writes late, after B committed", a.Resource, a)
}

// sealDuringWrite seals the newer token b while a write with the older token a is open. Either the seal must wait for
// that write to commit, or the commit must fail.
func (r *run) sealDuringWrite(t Opener, number int, a, b fence.Token) {
	before := r.observe(a.Resource)
	pending, value := r.open(t, number, fmt.Sprintf("A (%d) begins a write", a.Number), a)
	if pending == nil {
		return
	}
	overtook, commitErr, sealErr := r.commitDuring(pending, func() error { return r.target.Seal(r.ctx, b) })
	overtook = overtook && sealErr == nil
	if errors.Is(sealErr, fence.ErrBusy) {
		sealErr = r.seal(b)
	}
	after, want := r.observe(a.Resource), writtenBy(b, value)
	seen, ok := "B waited", sealErr == nil && commitErr == nil && after.matches(want)
	// If the write with token a is slow to commit, the guard may evict it like a stalled holder. That is allowed,
	// provided that its value was not stored.
	if sealErr == nil && errors.Is(commitErr, fence.ErrEvicted) {
		ok = after.matches(writtenBy(b, before.value))
	} else if overtook {
		seen, ok = "B did not wait", isRejection(commitErr) && after.matches(writtenBy(b, before.value))
	}
	r.record(Result{
		Case: number, Path: r.mainPath(), OK: ok,
		What:     fmt.Sprintf("B (%d) claims during an open write of A (%d)", b.Number, a.Number),
		Expected: "B is admitted after A finishes, " + want.String(),
		Seen:     fmt.Sprintf("%s, A's commit: %s, B: %s, %s", seen, verdict(commitErr), verdict(sealErr), after),
	})
	r.expectRejection(number, r.mainPath(), "A writes late, after B was admitted", a.Resource, a)
}
