package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

var keyedAcquire = lease.AcquireRequest{Resource: "a", Holder: "h", TTL: time.Hour, Key: lease.Key{Text: "k"}}

// wantPaused checks each kind of request that returns a token or a value.
func wantPaused(t *testing.T, c *client.Client) {
	t.Helper()
	refused := func(_ any, err error) {
		t.Helper()
		e, ok := errors.AsType[*lease.Error](err)
		if !ok || e.Code != lease.CodeNoLeader || e.Applied != lease.AppliedNo || !strings.Contains(e.Detail, "paused") {
			t.Errorf("got %v, want a refusal because of the pause", err)
		}
	}
	next := lease.NextRequest{Name: "s", Count: 1}
	acquire := lease.AcquireRequest{Resource: "b", Holder: "h", TTL: time.Hour}
	refused(c.Next(t.Context(), next))
	refused(c.Acquire(t.Context(), keyedAcquire))
	for _, o := range []lease.Operation{{Next: &next}, {Acquire: &acquire}} {
		refused(c.Batch(t.Context(), lease.BatchRequest{Operations: []lease.Operation{o}}))
	}
	acquire.Wait, acquire.With = time.Minute, []string{"c"}
	refused(c.Acquire(t.Context(), acquire))
}

func TestEveryPausedStartIssuesNothingUntilResumed(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	c := n.client(0)
	held, err := c.Acquire(t.Context(), keyedAcquire)
	must(t, err)
	wantMetric := func(value string) {
		t.Helper()
		response, err := http.Get(n.Endpoint(0) + "/metrics")
		must(t, err)
		defer response.Body.Close()
		if text, _ := io.ReadAll(response.Body); !strings.Contains(string(text), "\nhighwater_paused "+value) {
			t.Errorf("highwater_paused is not %s", value)
		}
	}
	for _, value := range []string{"1", "2"} {
		n.restart(0, "--paused")
		c = n.client(0)
		wantPaused(t, c)
		wantMetric("1")
		expect(t, exitDone, "grants are paused", "node", "list", at)
		renewal := []lease.Operation{{Renew: &lease.RenewRequest{Resource: "a", Token: held.Token}}}
		if got, err := c.Batch(t.Context(), lease.BatchRequest{Operations: renewal}); err != nil || got[0].Err != nil {
			t.Errorf("renewal: %+v, %v", got, err)
		}
		expect(t, exitDone, "resumed n1", "resume", "--yes", at)
		expect(t, exitDone, "n1 was not paused", "resume", at)
		expect(t, exitDone, value+"\n", "next", "s", at)
		wantMetric("0")
	}
}

func TestNodeThatWasNotPausedWaitsForAMajority(t *testing.T) {
	t.Parallel()
	n := newNodes(t, "--raft-timeout=1s", "--token-floor=0")
	n.start(0)
	n.startWith(1, "--paused")
	n.startWith(2, "--paused")
	n.AwaitReady(0, 1, 2)
	wantPaused(t, n.client(0))
	testkit.Eventually(t, "n2 has polled n3", func() error {
		seen, err := n.client(1).Cluster(t.Context())
		if err == nil && !seen.Nodes[2].Paused {
			err = errors.New("n3 is not shown as paused")
		}
		return err
	})
	expect(t, exitDone, "still paused: n3\n", "resume", "--yes", n.at(1))
	testkit.Eventually(t, "n1 grants", func() error {
		_, err := n.client(0).Acquire(t.Context(), keyedAcquire)
		return err
	})
	wantPaused(t, n.client(2))
}

func TestResumeRefusesTwoClustersAndIgnoresALostMachine(t *testing.T) {
	t.Parallel()
	n, first := startAlone(t, "--paused")
	_, second := startAlone(t, "--paused")
	expect(t, exitFailed, "nothing was resumed", "resume", first, second)
	n.kill(0)
	expect(t, exitNoLeader, n.Addr(0), "resume", first)
	expect(t, exitDone, "resumed n1", "resume", "--yes", first, second)
	expect(t, exitDone, "ignoring "+n.Endpoint(0), "resume", first, second)
}

// The state machine still grants to a restored waiter, with a token that may have been used since the snapshot.
func TestGrantToARestoredWaiterIsNotDeliveredOnceRevoked(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	c := n.client(0)
	expect(t, exitDone, "1", "acquire", "a", "--ttl=1h", at)
	waiter := keyedAcquire
	waiter.Wait = time.Hour
	var waiting sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	waiting.Go(func() { c.Acquire(ctx, waiter) })
	clustertest.AwaitWaiters(t, c, "a", 1)
	n.kill(0)
	cancel()
	waiting.Wait()

	n.restart(0, "--paused")
	c = n.client(0)
	must(t, c.Release(t.Context(), lease.ReleaseRequest{Resource: "a", Token: 1}))
	wantPaused(t, c)
	expect(t, exitDone, "revoked token 2", "revoke", "a", at)
	expect(t, exitDone, "resumed", "resume", "--yes", at)
	if got, err := c.Acquire(t.Context(), keyedAcquire); !errors.Is(err, lease.ErrLeaseLost) {
		t.Errorf("the retry got %+v, %v; want lease-lost", got, err)
	}
}
