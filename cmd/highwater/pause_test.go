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
	"github.com/highwater/highwater/lease"
)

// must runs a command, and checks its exit code and a part of its output.
func (n *nodes) must(t *testing.T, wantCode int, want string, args ...string) {
	t.Helper()
	if code, text := n.run(t, args...); code != wantCode || !strings.Contains(text, want) {
		t.Fatalf("%s: exit code %d, want %d and %q: %s", args, code, wantCode, want, text)
	}
}

// startAlone starts node i as a cluster of its own with small tokens, and returns its --endpoints flag.
func (n *nodes) startAlone(t *testing.T, i int, flags ...string) string {
	t.Helper()
	n.flags = append(flags, "--token-floor=0", "--initial-cluster=NODE="+n.cluster[i])
	n.start(t, i)
	n.ready(t, i)
	return "--endpoints=http://" + n.http[i]
}

func (n *nodes) kill(t *testing.T, i int) {
	n.running[i].cmd.Process.Kill()
	n.running[i].wait(t)
}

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
	n := newNodes(t)
	at, c := n.startAlone(t, 0), n.client(t, 0)
	held, err := c.Acquire(t.Context(), keyedAcquire)
	if err != nil {
		t.Fatal(err)
	}
	wantMetric := func(value string) {
		t.Helper()
		response, err := http.Get("http://" + n.http[0] + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if text, _ := io.ReadAll(response.Body); !strings.Contains(string(text), "\nhighwater_paused "+value) {
			t.Errorf("highwater_paused is not %s", value)
		}
	}
	for _, value := range []string{"1", "2"} {
		n.kill(t, 0)
		n.startAlone(t, 0, "--paused")
		c = n.client(t, 0)
		wantPaused(t, c)
		wantMetric("1")
		n.must(t, exitDone, "grants are paused", "node", "list", at)
		renewal := []lease.Operation{{Renew: &lease.RenewRequest{Resource: "a", Token: held.Token}}}
		if got, err := c.Batch(t.Context(), lease.BatchRequest{Operations: renewal}); err != nil || got[0].Err != nil {
			t.Errorf("renewal: %+v, %v", got, err)
		}
		n.must(t, exitDone, "resumed n1", "resume", at)
		n.must(t, exitDone, "n1 was not paused", "resume", at)
		n.must(t, exitDone, value+"\n", "next", "s", at)
		wantMetric("0")
	}
}

func TestNodeThatWasNotPausedWaitsForAMajority(t *testing.T) {
	t.Parallel()
	n := newNodes(t, "--raft-timeout=1s", "--token-floor=0")
	n.start(t, 0)
	n.flags = append(n.flags, "--paused")
	n.start(t, 1)
	n.start(t, 2)
	n.ready(t, 0, 1, 2)
	wantPaused(t, n.client(t, 0))
	eventually(t, "n2 has polled n3", func(ctx context.Context) error {
		seen, err := n.client(t, 1).Cluster(ctx)
		if err == nil && !seen.Nodes[2].Paused {
			err = errors.New("n3 is not shown as paused")
		}
		return err
	})
	n.must(t, exitDone, "still paused: n3\n", "resume", "--endpoints=http://"+n.http[1])
	eventually(t, "n1 grants", func(ctx context.Context) error {
		_, err := n.client(t, 0).Acquire(ctx, keyedAcquire)
		return err
	})
	wantPaused(t, n.client(t, 2))
}

func TestResumeRefusesTwoClustersAndReportsAStoppedNode(t *testing.T) {
	t.Parallel()
	n := newNodes(t)
	first, second := n.startAlone(t, 0, "--paused"), n.startAlone(t, 1, "--paused")
	n.must(t, exitFailed, "nothing was resumed", "resume", first, second)
	n.kill(t, 0)
	n.must(t, exitNoLeader, "resumed n2", "resume", first, second)
	n.must(t, exitNoLeader, n.http[0], "resume", first, second)
}

// The state machine still grants to a restored waiter, with a token that may have been used since the snapshot.
func TestGrantToARestoredWaiterIsNotDeliveredOnceRevoked(t *testing.T) {
	t.Parallel()
	n := newNodes(t)
	at, c := n.startAlone(t, 0), n.client(t, 0)
	n.must(t, exitDone, "1", "acquire", "a", "--ttl=1h", at)
	waiter := keyedAcquire
	waiter.Wait = time.Hour
	var waiting sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	waiting.Go(func() { c.Acquire(ctx, waiter) })
	eventually(t, "the waiter is queued", func(ctx context.Context) error {
		queue, err := c.Queue(ctx, "a")
		if err == nil && len(queue) == 0 {
			err = errors.New("the queue is empty")
		}
		return err
	})
	n.kill(t, 0)
	cancel()
	waiting.Wait()

	n.startAlone(t, 0, "--paused")
	c = n.client(t, 0)
	if err := c.Release(t.Context(), lease.ReleaseRequest{Resource: "a", Token: 1}); err != nil {
		t.Fatal(err)
	}
	wantPaused(t, c)
	n.must(t, exitDone, "revoked token 2", "revoke", "a", at)
	n.must(t, exitDone, "resumed", "resume", at)
	if got, err := c.Acquire(t.Context(), keyedAcquire); !errors.Is(err, lease.ErrLeaseLost) {
		t.Errorf("the retry got %+v, %v; want lease-lost", got, err)
	}
}
