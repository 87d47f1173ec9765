package guardtest

import (
	"context"
	"slices"
	"testing"

	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/lease"
)

// Authority issues the tokens that follow Last, in place of a cluster.
type Authority struct{ Last lease.Token }

// NewAuthority returns an authority whose tokens have 15 digits, the most that a guard must compare.
func NewAuthority() *Authority { return &Authority{Last: 470834948341760} }

// Acquire grants every request.
func (a *Authority) Acquire(_ context.Context, resource, holder string) (lease.Lease, error) {
	a.Last++
	return lease.Lease{Resource: resource, Token: a.Last, Holder: holder}, nil
}

// WantConformance runs the conformance check, which must hold and include the given cases.
func WantConformance(t *testing.T, target conform.Target, a *Authority, o conform.Options, cases ...int) conform.Report {
	t.Helper()
	r, err := conform.Run(t.Context(), target, a, o)
	if err != nil || !r.Holds {
		t.Errorf("the conformance check returned %v and the failures %v, want none", err, r.Failed())
	}
	for _, number := range cases {
		if !slices.ContainsFunc(r.Results, func(x conform.Result) bool { return x.Case == number }) {
			t.Errorf("case %d did not run; not tried: %v", number, r.NotTried)
		}
	}
	return r
}

// WantCaught runs the conformance check on a broken guard, and expects a case to fail on a path. The number 0 stands
// for any case, and "" for any path.
func WantCaught(t *testing.T, target conform.Target, a *Authority, number int, path string) {
	t.Helper()
	r, err := conform.Run(t.Context(), target, a, conform.Options{Resource: "verify"})
	if r.Holds || !slices.ContainsFunc(r.Failed(), func(x conform.Result) bool {
		return (number == 0 || x.Case == number) && (path == "" || x.Path == path)
	}) {
		t.Errorf("the conformance check returned %v and the failures %+v, want case %d on the path %q", err, r.Failed(), number, path)
	}
}
