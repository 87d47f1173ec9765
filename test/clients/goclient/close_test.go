package goclient

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

func TestCloseClosesConnections(t *testing.T) {
	var open atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte(`{"resource":"a","holder":"A","token":8,"ttl_ms":3600000,"remaining_ms":3600000,"released":true}`))
	}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		open.Add(map[http.ConnState]int64{http.StateNew: 1, http.StateClosed: -1}[state])
	}
	server.Start()
	defer server.Close()
	began := time.Now()
	for i := range 20 {
		c := connect(t, server.URL)
		held, err := c.Hold(t.Context(), lease.AcquireRequest{Resource: "a", Holder: "A", TTL: time.Hour})
		check(t, err)
		check(t, errors.Join(c.Close(), c.Close()))
		if i%2 == 0 {
			check(t, held.Close()) // connects again
		}
	}
	testkit.Until(t, "the connections to close", func() bool { return open.Load() == 0 })
	if time.Since(began) >= time.Minute {
		t.Error("the connections stayed open until their idle timeout")
	}
}

// twoClients returns two clients of a new node.
func twoClients(t *testing.T) (*client.Client, *client.Client) {
	node := clustertest.Single(t, "--token-floor", "1")
	first, second := connect(t, node), connect(t, node)
	t.Cleanup(func() { first.Close(); second.Close() })
	return first, second
}

func TestCloseStopsHoldersButLeavesTheReleaseToThem(t *testing.T) {
	ctx := t.Context()
	c, observer := twoClients(t)
	held, err := c.Hold(ctx, lease.AcquireRequest{Resource: "a", Holder: "A", TTL: time.Hour})
	check(t, err)
	session, err := c.HoldSession(ctx, lease.CreateSessionRequest{Holder: "A", TTL: time.Hour})
	check(t, err)
	inSession, err := session.Hold(ctx, lease.AcquireRequest{Resource: "b"})
	check(t, err)

	check(t, c.Close())
	for h, release := range map[*client.Held]func() error{held: held.Close, inSession: session.Close} {
		wantCause(h.Context(), t, client.ErrClosed)
		_, err := observer.Get(ctx, h.Lease().Resource)
		check(t, err)
		check(t, release())
		if _, err := observer.Get(ctx, h.Lease().Resource); !errors.Is(err, lease.ErrNotHeld) {
			t.Errorf("after the release: %v", err)
		}
	}
}

func TestCloseEndsWaitsAndStreamsAndRefusesNewCalls(t *testing.T) {
	ctx := t.Context()
	c, observer := twoClients(t)
	clienttest.TakeOver(t, observer, "a")
	wait := async(func() (*client.Held, error) {
		return c.Hold(ctx, lease.AcquireRequest{Resource: "a", Holder: "A", Wait: time.Hour})
	})
	campaign := async(func() (*client.Leadership, error) {
		return c.Election("a").Campaign(ctx, client.Candidate{ID: "B"})
	})
	awaitWaiters(t, observer, "a", 2)

	failures := map[string]error{}
	for _, err := range c.Events(ctx, client.EventsRequest{}, func(lease.EventID) { c.Close() }) {
		failures["Events"] = err
	}
	_, failures["Hold"] = wait()
	_, failures["Campaign"] = campaign()
	_, failures["Get"] = c.Get(context.Background(), "a")
	_, failures["Next"] = c.Next(ctx, lease.NextRequest{Name: "ids"})
	for call, err := range failures {
		if !errors.Is(err, client.ErrClosed) || errors.Is(err, lease.ErrOutcomeUnknown) {
			t.Errorf("%s: %v", call, err)
		}
	}
	if waiters, err := observer.Queue(ctx, "a"); len(waiters) != 0 || err != nil {
		t.Errorf("still queued: %v, %v", waiters, err)
	}
}
