package conform

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// saveOriginal reads and remembers the value of the user's resource, so that the run can write it back at its end.
func (r *run) saveOriginal() error {
	switch r.original = r.read(r.Resource); {
	case r.err != nil:
		return r.err
	case r.original == "":
		return hint.With(lease.BadRequest("--resource", "%s has no value", r.Resource),
			`name a resource for which "read" returns a value; it is restored at the end`)
	case len(r.original) > maxUserValue, !utf8.ValidString(r.original), strings.Contains(r.original, "\x00"):
		return lease.BadRequest("--resource", "the value of %s must be text of at most %d bytes", r.Resource, maxUserValue)
	}
	// Show the original value, so that the user can restore it by hand if this process is killed.
	r.Note(fmt.Sprintf("The value of %s is %q.", r.Resource, r.original))
	return nil
}

// rehearseRestore checks that the original value of the user's resource can be restored at the end of the run. It
// writes that value over itself, through each of the target's ways of writing until one works. If none works, the run
// fails before it writes anything else.
func (r *run) rehearseRestore() {
	token := r.acquire(r.Resource, "A")
	if r.mark(r.Resource).Number >= token.Number || r.err != nil {
		// Stop if the run has failed, or if the resource's mark is already at or above the new token. The method
		// everyPath reports such a mark later.
		return
	}
	// A proxy that has just started delays new tokens. Wait that out with a seal, which retries: a write through the
	// user's command would report the delay as a rejection.
	r.sealWhileLive(token)
	const rule = `"read" must return only the value`
	for _, path := range r.target.Paths() {
		now, err := r.writeOriginal(path, token)
		if !equal(now, r.original) {
			r.err = fmt.Errorf("%s: writing %s through %q gave %s", rule, quote(r.original), path, quote(now))
			return
		}
		if err == nil {
			return
		}
		r.record(Result{Case: caseFirstToken, Path: path, What: withTokens("A writes the value that was read", token),
			Expected: "accepted, value " + quote(r.original), Seen: verdict(err) + ", value " + quote(now)})
	}
	r.err = hint.With(fmt.Errorf("no path writes the value of %s", r.Resource), rule)
}

// writeOriginal writes the original value of the user's resource through one write path, and returns what is read back.
// It first tries without a final newline, which the read command may have added.
func (r *run) writeOriginal(path string, token fence.Token) (now string, err error) {
	for _, value := range slices.Compact([]string{strings.TrimSuffix(r.original, "\n"), r.original}) {
		err = r.retry(r.ctx, func() error {
			ctx, cancel := context.WithTimeout(r.ctx, restoreTimeout)
			defer cancel()
			return r.target.Write(ctx, path, r.Resource, value, token)
		})
		var readErr error
		now, readErr = r.target.Read(r.ctx, r.Resource)
		if err = errors.Join(err, readErr); err == nil && equal(now, r.original) {
			break
		}
	}
	return now, err
}

// noteAccess looks up which account has just written through path, one of the target's ways of writing. It adds path to
// Access.Tried for that account, so that the report shows whose write access was tested.
func (r *run) noteAccess(path string) {
	w, ok := r.target.(Witness)
	if !ok || !r.Owners || r.err != nil {
		return
	}
	who, wrote, err := w.RaisedBy(r.ctx, r.Resource)
	r.err = err
	for i, a := range r.report.Access {
		if err == nil && a.Who == who && (wrote == nil || slices.Contains(wrote, a.What)) {
			r.report.Access[i].Tried = strings.TrimPrefix(a.Tried+", "+path, ", ")
		}
	}
}

// restore writes the original value back to the user's resource, through the first write path that works. It does so
// even after the run failed or was interrupted.
func (r *run) restore() (err error) {
	r.ctx, r.err = context.WithoutCancel(r.ctx), nil
	if now, err := r.target.Read(r.ctx, r.Resource); err == nil && equal(now, r.original) {
		return nil
	}
	// Acquire a new lease with which to write the original value back. Ignore a failure, because the guard still
	// accepts the last token that this run got, unless another holder has written since.
	r.acquire(r.Resource, "B")
	r.err = nil
	for _, path := range r.target.Paths() {
		var now string
		if now, err = r.writeOriginal(path, r.lastToken); equal(now, r.original) {
			r.record(Result{Case: caseLargerToken, Path: path, What: withTokens("the original value is restored", r.lastToken),
				Expected: "value " + quote(r.original), Seen: "value " + quote(now), OK: true})
			return nil
		}
	}
	return fmt.Errorf("the value of %s is NOT restored. It was %q. Last attempt: %s", r.Resource, r.original, verdict(err))
}
