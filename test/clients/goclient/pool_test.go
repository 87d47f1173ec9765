package goclient

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

func wantHeld(t *testing.T, c *client.Client, prefix string, want ...string) {
	t.Helper()
	var got []string
	for l, err := range c.List(t.Context(), prefix) {
		check(t, err)
		got = append(got, l.Resource)
	}
	if !slices.Equal(got, want) {
		t.Errorf("held: %q, want %q", got, want)
	}
}

func TestPoolsGrantEachSlotOnce(t *testing.T) {
	t.Parallel()
	c, ctx := clienttest.New(t), t.Context()

	t.Run("a session holds several slots", func(t *testing.T) {
		session, err := c.HoldSession(ctx, lease.CreateSessionRequest{Holder: "A", TTL: time.Hour})
		check(t, err)
		var all []*client.Held
		for want := range 3 {
			h, err := session.Hold(ctx, lease.AcquireRequest{Resource: "session", Limit: 3})
			check(t, err)
			tokens := fence.Tokens(h.Context())
			if slot, ok := h.Slot(); !ok || slot != want || tokens[0].Resource != lease.SlotName("session", want) {
				t.Errorf("slot %d, %t with %v; want slot %d", slot, ok, tokens, want)
			}
			all = append(all, h)
		}
		check(t, all[1].Close())
		wantHeld(t, c, "session/", "session/0", "session/2")
		check(t, session.Close())
		wantHeld(t, c, "session/")
	})

	t.Run("a batch fills a pool", func(t *testing.T) {
		r := lease.AcquireRequest{Resource: "batch", Holder: "A", TTL: time.Hour, Limit: 2, MinHold: time.Hour}
		acquire := lease.Operation{Acquire: &r}
		got, err := c.Batch(ctx, lease.BatchRequest{Operations: []lease.Operation{acquire, acquire, acquire}})
		check(t, err)
		if got[0].Lease.Resource != "batch/0" || got[1].Lease.Resource != "batch/1" || got[2].Err == nil {
			t.Fatalf("results: %+v", got)
		}
		check(t, c.Release(ctx, lease.ReleaseRequest{Resource: "batch/1", Token: got[1].Lease.Token}))
		_, err = c.Acquire(ctx, r)
		if refusal, ok := errors.AsType[*lease.Error](err); !ok || refusal.Reason != lease.ReasonMinHold {
			t.Errorf("after a release: %v", err)
		}
	})

	t.Run("a cancelled waiter leaks nothing", func(t *testing.T) {
		r := lease.AcquireRequest{Resource: "cancel", Holder: "A", TTL: time.Hour, Limit: 1, Wait: time.Hour}
		first, err := c.Hold(ctx, r)
		check(t, err)
		waiting, cancel := context.WithCancel(ctx)
		quitter := async(func() (*client.Held, error) { return c.Hold(waiting, r) })
		awaitWaiters(t, c, "cancel", 1)
		successor := async(func() (*client.Held, error) { return c.Hold(ctx, r) })
		awaitWaiters(t, c, "cancel", 2)
		cancel()
		if _, err := quitter(); !errors.Is(err, context.Canceled) {
			t.Fatalf("err = %v", err)
		}
		awaitWaiters(t, c, "cancel", 1)
		check(t, first.Close())
		second, err := successor()
		check(t, err)
		check(t, second.Close())
		wantHeld(t, c, "cancel/")
	})
}
