package goclient

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

func TestClientWorksWithCurrentAndReleasedServers(t *testing.T) {
	binaries := map[string]func(testing.TB) string{"current": testbin.Current, "released": testbin.Oldest}
	for name, binary := range binaries {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := clustertest.Start(t, clustertest.Config{Binary: binary(t), Nodes: 1, TokenFloor: "1"}).Client()
			ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
			defer cancel()
			t.Run("a withdrawn candidate is not elected", func(t *testing.T) { testElection(ctx, t, c) })
			t.Run("revocation cancels only its lease", func(t *testing.T) { testRevocation(ctx, t, c) })
			t.Run("allocators never repeat a value", func(t *testing.T) { testAllocators(ctx, t, c) })
			t.Run("concurrent calls get their own results", func(t *testing.T) { testConcurrentCalls(ctx, t, c) })
		})
	}
}

func testElection(ctx context.Context, t *testing.T, c *client.Client) {
	election := c.Election("scheduler")
	campaign := func(ctx context.Context, id string) func() (*client.Leadership, error) {
		return async(func() (*client.Leadership, error) {
			return election.Campaign(ctx, client.Candidate{ID: id, Address: id + ":80", TTL: time.Hour})
		})
	}
	next, stop := iter.Pull2(election.Observe(ctx))
	defer stop()
	observe := func(want client.Leader) {
		t.Helper()
		if got, err, _ := next(); err != nil || got != want {
			t.Fatalf("observed %+v, %v; want %+v", got, err, want)
		}
	}
	observe(client.Leader{})
	first, err := campaign(ctx, "a")()
	check(t, err)
	observe(client.Leader{ID: "a", Address: "a:80", Token: first.Token()})

	quitting, quit := context.WithCancel(ctx)
	quitter := campaign(quitting, "b")
	awaitWaiters(t, c, "scheduler", 1)
	successor := campaign(ctx, "c")
	awaitWaiters(t, c, "scheduler", 2)
	quit()
	if _, err := quitter(); !errors.Is(err, context.Canceled) {
		t.Fatalf("err = %v", err)
	}
	check(t, first.Resign())
	observe(client.Leader{ID: "c", Address: "c:80", Token: first.Token() + 1})
	second, err := successor()
	check(t, err)
	check(t, second.Resign())
	observe(client.Leader{})
}

func testRevocation(ctx context.Context, t *testing.T, c *client.Client) {
	const ttl = 10 * time.Second
	session, err := c.HoldSession(ctx, lease.CreateSessionRequest{Holder: "A", TTL: ttl})
	check(t, err)
	kept, err := session.Hold(ctx, lease.AcquireRequest{Resource: "kept"})
	check(t, err)
	inSession, err := session.Hold(ctx, lease.AcquireRequest{Resource: "revoked"})
	check(t, err)
	pair, err := c.Hold(ctx, lease.AcquireRequest{Resource: "x", With: []string{"y"}, Holder: "A", TTL: ttl})
	check(t, err)
	if tokens := fence.Tokens(pair.Context()); len(tokens) != 2 {
		t.Errorf("the context carries %v", tokens)
	}
	revoked := []*client.Held{inSession, pair}
	for _, h := range revoked {
		_, err := c.Revoke(ctx, lease.RevokeRequest{Resource: h.Lease().Resource})
		check(t, err)
	}
	for _, h := range revoked {
		<-h.Context().Done()
		wantCause(h.Context(), t, lease.ErrLeaseLost)
	}
	wantCause(kept.Context(), t, nil)
	check(t, session.Close())
	if _, err := c.Get(ctx, "kept"); !errors.Is(err, lease.ErrNotHeld) {
		t.Errorf("after Close: %v", err)
	}
}

func testAllocators(ctx context.Context, t *testing.T, c *client.Client) {
	var seen sync.Map
	var callers sync.WaitGroup
	for range 2 {
		a, err := c.Allocator("ids", 50)
		check(t, err)
		for range 4 {
			callers.Go(func() {
				var last lease.Token
				for range 100 {
					value, err := a.Next(ctx)
					if _, repeated := seen.Swap(value, true); err != nil || repeated || value <= last {
						t.Errorf("%d after %d; repeated: %v; %v", value, last, repeated, err)
						return
					}
					last = value
				}
			})
		}
	}
	callers.Wait()
}

// testConcurrentCalls checks against a server that each caller receives its own results.
func testConcurrentCalls(ctx context.Context, t *testing.T, c *client.Client) {
	var callers sync.WaitGroup
	defer callers.Wait()
	call := func(i int) {
		name := fmt.Sprintf(`batched/"é<%d`, i)
		r := lease.AcquireRequest{
			Resource: name, Holder: name, TTL: time.Hour, LockDelay: time.Second,
			Metadata: fmt.Appendf(nil, `{"z": %d, "a": 1.0}`, i),
		}
		got, err := c.Acquire(ctx, r)
		if err != nil || got.Holder != name || got.TTL != r.TTL || got.LockDelay != r.LockDelay ||
			string(got.Metadata) != fmt.Sprintf(`{"z":%d,"a":1.0}`, i) {
			t.Errorf("acquire %d: %+v, %v", i, got, err)
		}
		_, err = c.Acquire(ctx, r)
		if e, ok := errors.AsType[*lease.Error](err); !ok || e.Holder != name || e.CurrentToken != got.Token {
			t.Errorf("second acquire %d: %v", i, err)
		}
		var want error
		if i%2 == 0 {
			want = lease.ErrLeaseLost
			wantError(t, c.Release(ctx, lease.ReleaseRequest{Resource: name, Token: got.Token}), nil)
		}
		_, err = c.Renew(ctx, lease.RenewRequest{Resource: name, Token: got.Token})
		wantError(t, err, want)
		if values, err := c.Next(ctx, lease.NextRequest{Name: name}); err != nil || values.Name != name {
			t.Errorf("next %d: %+v, %v", i, values, err)
		}
	}
	for i := range 200 {
		callers.Go(func() { call(i) })
	}
}
