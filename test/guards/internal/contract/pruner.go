package contract

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// Pruner is a guarded database with a real cluster, which a prune needs.
type Pruner struct {
	Database
	Cluster *client.Client
	t       *testing.T
}

// NewPruner starts a cluster for a guarded database.
func NewPruner(t *testing.T, d Database) Pruner { return Pruner{d, clienttest.New(t), t} }

// Hold presents the tokens of ctx as the writer, calls inside and commits. n selects the isolation level.
func (f Pruner) Hold(ctx context.Context, n int, inside func()) error {
	options := &sql.TxOptions{Isolation: f.Isolation[n%len(f.Isolation)].Level}
	return f.InTx(ctx, options, func(*sql.Tx) error { inside(); return nil })
}

// State returns the number of marks and the minimum mark.
func (f Pruner) State() string {
	f.t.Helper()
	g := guard{Database: f.Database, t: f.t}
	return g.text("SELECT (SELECT COUNT(*) FROM " + f.Schema + "high_water), s.least FROM " + f.Schema + "settings s")
}

// Acquire acquires a lease, and returns its token for each resource.
func (f Pruner) Acquire(resource string, with ...string) []fence.Token {
	f.t.Helper()
	grant, err := f.Cluster.Acquire(f.t.Context(),
		lease.AcquireRequest{Resource: resource, With: with, Holder: "worker", TTL: time.Hour})
	if err != nil {
		f.t.Error(err)
	}
	var tokens []fence.Token
	for _, name := range append([]string{resource}, with...) {
		tokens = append(tokens, fence.Token{Resource: name, Number: int64(grant.Token), Holder: "worker"})
	}
	return tokens
}

func (f Pruner) release(t fence.Token) {
	err := f.Cluster.Release(f.t.Context(), lease.ReleaseRequest{Resource: t.Resource, Token: lease.Token(t.Number)})
	if err != nil {
		f.t.Error(err)
	}
}

// Finish acquires a lease, leaves its marks and releases it.
func (f Pruner) Finish(resource string, with ...string) fence.Token {
	f.t.Helper()
	tokens := f.Acquire(resource, with...)
	f.Want(nil, tokens...)
	f.release(tokens[0])
	return tokens[0]
}

// Want presents tokens to the guard, and checks that the result is want.
func (f Pruner) Want(want error, tokens ...fence.Token) {
	f.t.Helper()
	err := fence.ErrBusy
	for n := 0; n < 10 && errors.Is(err, fence.ErrBusy); n++ {
		err = f.Hold(fence.WithToken(f.t.Context(), tokens...), int(tokens[0].Number), func() {})
	}
	if !errors.Is(err, want) {
		f.t.Errorf("InTx with %v returned %v, want %v", tokens, err, want)
	}
}

// MustPrune runs a prune against the Pruner's cluster, and reports an error to the test.
func (f Pruner) MustPrune(p fence.Prune) fence.Pruned {
	f.t.Helper()
	p.Cluster = f.Cluster
	result, err := f.Prune(f.t.Context(), p)
	if err != nil {
		f.t.Error(err)
	}
	return result
}

// WantRefusal expects a prune to fail and change nothing.
func (f Pruner) WantRefusal(p fence.Prune, text string) {
	f.t.Helper()
	before := f.State()
	p.Cluster = f.Cluster
	if _, err := f.Prune(f.t.Context(), p); err == nil || !strings.Contains(err.Error(), text) {
		f.t.Errorf("Prune returned %v, want a refusal with %q", err, text)
	}
	f.wantState(before)
}

func (f Pruner) wantState(want string) {
	f.t.Helper()
	if got := f.State(); got != want {
		f.t.Errorf("the number of marks and the minimum are %s, want %s", got, want)
	}
}

// WantTooOldToPrune checks that a prune refuses a release's guard that must be upgraded first.
func WantTooOldToPrune(t *testing.T, d Database) {
	NewPruner(t, d).WantRefusal(fence.Prune{}, "too old")
}

// PruneAfterRelease prunes a guard that a released binary has installed, and then uses that binary on the pruned guard.
func PruneAfterRelease(t *testing.T, d Database, released string) {
	f := NewPruner(t, d)
	live, old, newest := f.Acquire("live")[0], f.Finish("old"), f.Finish("newest")
	f.MustPrune(fence.Prune{OnlyCluster: true, ReopenInserts: true})
	f.wantState(fmt.Sprint(2, newest.Number))
	run := func(args ...string) string {
		t.Helper()
		return guardtest.Fence(t, released, nil, append(args, d.Target)...)
	}
	if got := run("floor"); got != fmt.Sprintln(newest.Number) {
		t.Errorf("the highest mark is %s, want %d", got, newest.Number)
	}
	run("raise", "--resource=old", "--to=1") // must not bring back a low mark
	f.Want(fence.ErrFenced, old)
	f.Want(nil, live)
	run("raise", "--resource=live", fmt.Sprint("--to=", live.Number+1))
	f.Want(fence.ErrFenced, live)
}
