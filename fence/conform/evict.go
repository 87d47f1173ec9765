package conform

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/fence"
)

// Evicter is an Opener whose guard can end the open write of an older token. The Commit of an evicted write returns
// an error that matches [fence.ErrEvicted].
type Evicter interface {
	Opener
	// Evicts reports whether eviction is on.
	Evicts(ctx context.Context) (bool, error)
}

// evictionTimeout limits the successor's wait for a guard that fails to evict and has a long lock timeout.
const evictionTimeout = 30 * time.Second

// eviction checks that the guard evicts a stalled holder. It leaves a write by the older holder A open, and expects a
// write by the successor B to succeed anyway.
func (r *run) eviction() {
	t, ok := r.target.(Evicter)
	if !ok {
		return
	}
	if !must(r, func() (bool, error) { return t.Evicts(r.ctx) }) {
		r.skip("eviction (60): the guard was installed with --no-evict, or by an older version")
		return
	}
	resource, path := r.Resource+"/stalled", r.mainPath()
	a, b := r.acquirePair(resource, "")
	stalled, _ := r.open(t, caseEviction, fmt.Sprintf("A (%d) begins a write", a.Number), a)
	if stalled == nil {
		return
	}
	want := writtenBy(b, r.newValue())
	ctx, cancel := context.WithTimeout(r.ctx, evictionTimeout)
	writeErr := r.retry(ctx, func() error { return r.target.Write(ctx, path, resource, want.value, b) })
	cancel()
	commitErr := stalled.Commit(r.ctx)
	after := r.observe(resource)
	r.record(Result{
		Case: caseEviction, Path: path,
		What:     fmt.Sprintf("B (%d) writes while A (%d) is stalled in a write", b.Number, a.Number),
		Expected: "A is evicted, " + want.String(),
		Seen:     "B: " + verdict(writeErr) + ", A's commit: " + verdict(commitErr) + ", " + after.String(),
		OK:       writeErr == nil && errors.Is(commitErr, fence.ErrEvicted) && after.matches(want),
	})
	r.expectRejection(caseEviction, path, "A writes late, after its eviction", resource, a)
}
