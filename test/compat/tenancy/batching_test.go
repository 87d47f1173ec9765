package tenancy

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

func TestRefusedCallsOfASharedClientFailAlone(t *testing.T) {
	s := newSite(t, "--quota", "leases=50")
	s.start(testbin.Current(t), 1)
	ctx, c := t.Context(), s.client("noisy")
	foreign, err := acquire(ctx, s.client("quiet"), "foreign")
	must(t, err)
	var granted atomic.Int64
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() {
			var want error
			got, err := acquire(ctx, c, fmt.Sprint(i))
			switch {
			case err == nil:
				granted.Add(1)
			case errors.Is(err, lease.ErrTooBusy):
				got, want = foreign, &lease.Error{Code: lease.CodeForbidden}
			default:
				t.Errorf("acquire %d: %v", i, err)
			}
			_, err = c.Renew(ctx, lease.RenewRequest{Resource: got.Resource, Token: got.Token})
			// On a slow machine the renewal is hedged, and a refusal does not settle the other attempt.
			if !errors.Is(err, want) && (want == nil || !errors.Is(err, lease.ErrOutcomeUnknown)) {
				t.Errorf("renew %s: %v, want %v", got.Resource, err, want)
			}
		})
	}
	all.Wait()
	if granted.Load() != 50 {
		t.Errorf("%d grants with a quota of 50", granted.Load())
	}
}
