package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// clientOf returns a client of all nodes that starts with node i.
func clientOf(t *testing.T, c *Cluster, i int) *client.Client {
	t.Helper()
	var endpoints []string
	for k := range c.Size() {
		endpoints = append(endpoints, c.Endpoint((i+k)%c.Size()))
	}
	cl, err := client.New(client.Config{Endpoints: endpoints, RetryFor: longStop})
	must(t, err)
	return cl
}

// waiters returns the holders in a queue, in order.
func waiters(t *testing.T, cl *client.Client, resource string) []string {
	t.Helper()
	queue, err := cl.Queue(t.Context(), resource)
	must(t, err)
	var holders []string
	for _, w := range queue {
		holders = append(holders, w.Holder)
	}
	return holders
}

func awaitWaiters(t *testing.T, cl *client.Client, resource string, n int) []string {
	t.Helper()
	var holders []string
	testkit.Eventually(t, fmt.Sprint(n, " waiters for ", resource), func() error {
		if holders = waiters(t, cl, resource); len(holders) != n {
			return fmt.Errorf("%d wait", len(holders))
		}
		return nil
	})
	return holders
}

// This test runs the cases of waiting on one cluster.
func TestQueuesHoldThroughScriptedFaults(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, ClusterConfig{})
	for _, one := range []struct {
		name string
		test func(*testing.T, *Cluster)
	}{
		{"thousandWaiters", thousandWaiters},
		{"waiterDisconnects", waiterDisconnects},
		{"waitersDisconnectAtTheirGrant", waitersDisconnectAtTheirGrant},
		{"unknownIsResolved", unknownIsResolved},
		{"Events", eventsThroughKills},
	} {
		t.Run(one.name, func(t *testing.T) { one.test(t, c) })
	}
}

// waitRaw joins a queue on its own connection, without an idempotency key.
func waitRaw(t *testing.T, c *Cluster, i int, resource, holder string, ttl time.Duration) *rawRequest {
	t.Helper()
	return sendRaw(t, c.Addr(i), http.MethodPost, LeasePath(resource), fmt.Sprintf(`{"holder":%q,"ttl_ms":%d,"wait_ms":3600000}`, holder, ttl.Milliseconds()))
}

// thousandWaiters checks that a release wakes only one of 1,000 waiters.
func thousandWaiters(t *testing.T, c *Cluster) {
	const n = 1000
	cl := clientOf(t, c, 0)
	held, err := cl.Acquire(t.Context(), lease.AcquireRequest{Resource: "herd", Holder: "h", TTL: time.Hour})
	must(t, err)
	type answer struct {
		lease.Token
		holder string
	}
	answers := make(chan answer, n)
	all := map[string]*rawRequest{}
	for i := range n {
		name := fmt.Sprint("w", i)
		r := waitRaw(t, c, i%3, "herd", name, time.Hour)
		all[name] = r
		go func() {
			if token, ok := r.token(); ok {
				answers <- answer{token, name}
			}
		}()
	}
	order := awaitWaiters(t, cl, "herd", n)
	token := held.Token
	for i := range 3 {
		must(t, cl.Release(t.Context(), lease.ReleaseRequest{Resource: "herd", Token: token}))
		woken := <-answers
		if woken.holder != order[i] || woken.Token <= token {
			t.Errorf("release %d woke %+v, and %s heads the queue", i, woken, order[i])
		}
		token = woken.Token
		// A waiter that got a response would have left the queue.
		if left := waiters(t, cl, "herd"); len(left) != n-1-i || len(answers) != 0 {
			t.Errorf("release %d woke %d more, and %d wait", i, len(answers), len(left))
		}
	}
	for _, r := range all {
		r.drop(t)
	}
	awaitWaiters(t, cl, "herd", 0)
	must(t, cl.Release(t.Context(), lease.ReleaseRequest{Resource: "herd", Token: token}))
}

// token waits for a grant and returns its token, or false if the connection closes first.
func (r *rawRequest) token() (lease.Token, bool) {
	resp, err := r.response()
	if err != nil {
		return 0, false
	}
	defer resp.Body.Close()
	var got struct {
		Token lease.Token `json:"token"`
	}
	if json.NewDecoder(resp.Body).Decode(&got) != nil || resp.StatusCode != http.StatusCreated {
		return 0, false
	}
	return got.Token, true
}

// waiterDisconnects closes the first waiter's connection before the release. The next waiter is granted.
func waiterDisconnects(t *testing.T, c *Cluster) {
	cl := clientOf(t, c, 0)
	held, err := cl.Acquire(t.Context(), lease.AcquireRequest{Resource: "gone", Holder: "h", TTL: time.Hour})
	must(t, err)
	head := waitRaw(t, c, 1, "gone", "head", time.Hour)
	awaitWaiters(t, cl, "gone", 1)
	next := waitRaw(t, c, 2, "gone", "next", time.Hour)
	awaitWaiters(t, cl, "gone", 2)
	head.drop(t)
	awaitWaiters(t, cl, "gone", 1)
	must(t, cl.Release(t.Context(), lease.ReleaseRequest{Resource: "gone", Token: held.Token}))
	if token, ok := next.token(); !ok || token <= held.Token {
		t.Errorf("the next got %d, %v", token, ok)
	}
}

// waitersDisconnectAtTheirGrant repeatedly closes a waiter's connection at the moment of its grant. Afterwards the
// queue is empty, and the resource is free within one TTL.
func waitersDisconnectAtTheirGrant(t *testing.T, c *Cluster) {
	cl := clientOf(t, c, 0)
	const ttl = 2 * time.Second
	rounds := size(testkit.ByTier(t, 0, 50, 150), 1000)
	for i := range rounds {
		name := fmt.Sprint("racing/", i)
		held, err := cl.Acquire(t.Context(), lease.AcquireRequest{Resource: name, Holder: "h", TTL: time.Hour})
		must(t, err)
		r := waitRaw(t, c, i%3, name, "w", ttl)
		awaitWaiters(t, cl, name, 1)
		var both sync.WaitGroup
		both.Go(func() {
			if err := cl.Release(t.Context(), lease.ReleaseRequest{Resource: name, Token: held.Token}); err != nil {
				t.Error(err)
			}
		})
		both.Go(func() { _ = r.conn.Close() })
		both.Wait()
	}
	testkit.Eventually(t, "all resources to be free", func() error {
		for l, err := range cl.List(t.Context(), "racing/") {
			return fmt.Errorf("List yields %+v, %w", l, err)
		}
		return nil
	})
	for i := range rounds {
		if left := waiters(t, cl, fmt.Sprint("racing/", i)); len(left) != 0 {
			t.Errorf("%v wait in round %d", left, i)
		}
	}
}

// unknownIsResolved kills the leader during requests with idempotency keys. Whatever the first attempt's outcome, a
// retry with the same key reports the truth, and each request has exactly one grant.
func unknownIsResolved(t *testing.T, c *Cluster) {
	all := int32(0)
	for round := range size(3, 20) {
		leader := awaitLeader(t, c, -1)
		prefix := fmt.Sprint("doubt/", round, "/")
		const n = 100
		once, err := client.New(client.Config{Endpoints: []string{c.Endpoint(leader)}, OneAttempt: true})
		must(t, err)
		again := clientOf(t, c, (leader+1)%3)
		var (
			calls   sync.WaitGroup
			doubted atomic.Int32
			begun   = make(chan struct{}, n)
		)
		for i := range n {
			calls.Go(func() {
				r := lease.AcquireRequest{Resource: fmt.Sprint(prefix, i), Holder: "h", TTL: time.Hour, Key: lease.Key{Text: fmt.Sprint(prefix, i)}}
				g, err := once.Acquire(context.WithoutCancel(t.Context()), r)
				begun <- struct{}{}
				if err != nil && !errors.Is(err, lease.ErrOutcomeUnknown) && !errors.Is(err, lease.ErrNoLeader) {
					t.Errorf("%s: %v", r.Resource, err)
				}
				if errors.Is(err, lease.ErrOutcomeUnknown) {
					doubted.Add(1)
				}
				truth, err2 := again.Acquire(context.WithoutCancel(t.Context()), r)
				if err2 != nil || (err == nil && (truth.Token != g.Token || !truth.Replayed)) {
					t.Errorf("%s: %+v, %v, and then %+v, %v", r.Resource, g, err, truth, err2)
					return
				}
				if got, err := again.Get(context.WithoutCancel(t.Context()), r.Resource); err != nil || got.Token != truth.Token {
					t.Errorf("%s: %+v, %v; the key says %d", r.Resource, got, err, truth.Token)
				}
			})
		}
		responses := 1 // the other first attempts are in flight
		if round%3 == 2 {
			responses = n * 6 / 10 // retries are in flight too, and their node resends them
		}
		for range responses {
			<-begun
		}
		must(t, c.Kill(leader))
		calls.Wait()
		must(t, c.Start(leader))
		awaitReady(t, c, leader)
		t.Logf("round %d: %d of %d were in doubt", round, doubted.Load(), n)
		all += doubted.Load()
	}
	if all == 0 {
		t.Error("nothing was in doubt, which proves nothing")
	}
}

// Very many leases expire within one second while others are renewed. No renewal is lost, and there is no election.
func TestMassExpiryLosesNoRenewal(t *testing.T) {
	heavy(t) // not parallel: it uses all cores
	c := startCluster(t, ClusterConfig{})
	n := size(20_000, 50_000)
	cl := clientOf(t, c, awaitLeader(t, c, -1))
	before, err := cl.Cluster(t.Context())
	must(t, err)
	end := time.Now().Add(time.Duration(size(5, 25)) * time.Second)
	for i := 0; i < n; i += lease.MaxOperations {
		var b lease.BatchRequest
		for k := range lease.MaxOperations {
			b.Operations = append(b.Operations, lease.Operation{Acquire: &lease.AcquireRequest{
				Resource: fmt.Sprint("mass/", i+k), Holder: "h",
				TTL: max(lease.MinTTL, time.Until(end).Truncate(time.Millisecond)),
			}})
		}
		results, err := cl.Batch(t.Context(), b)
		must(t, err)
		for _, r := range results {
			if r.Err != nil {
				t.Fatal(r.Err)
			}
		}
	}
	var (
		mu    sync.Mutex
		times []time.Duration
		all   sync.WaitGroup
		done  = make(chan struct{})
	)
	for k := range 8 {
		g, err := cl.Acquire(t.Context(), lease.AcquireRequest{Resource: fmt.Sprint("mass-kept/", k), Holder: "h", TTL: 5 * time.Second})
		must(t, err)
		all.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(pace()):
				}
				sent := time.Now()
				if _, err := cl.Renew(t.Context(), lease.RenewRequest{Resource: g.Resource, Token: g.Token}); err != nil {
					t.Errorf("a renewal: %v", err)
					return
				}
				mu.Lock()
				times = append(times, time.Since(sent))
				mu.Unlock()
			}
		})
	}
	testkit.Eventually(t, "all leases to expire", func() error {
		for l, err := range cl.List(t.Context(), "mass/") {
			return fmt.Errorf("List yields %+v, %w", l, err)
		}
		return nil
	})
	close(done)
	all.Wait()
	after, err := cl.Cluster(t.Context())
	must(t, err)
	if after.Term != before.Term {
		t.Errorf("there was an election: term %d, and then %d", before.Term, after.Term)
	}
	slices.Sort(times)
	p := func(q float64) time.Duration { return times[int(q*float64(len(times)-1))] }
	t.Logf("%d renewals while %d leases ended: median %v, p99 %v, longest %v", len(times), n, p(0.5), p(0.99), p(1))
}

// eventsThroughKills follows the events while each node in turn is killed. Every event arrives once, in order.
func eventsThroughKills(t *testing.T, c *Cluster) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*longStop)
	defer cancel()
	began := make(chan struct{})
	type step struct {
		kind  lease.EventType
		token lease.Token
	}
	steps := make(chan step, 10_000)
	go func() {
		for e, err := range clientOf(t, c, 0).Events(ctx, client.EventsRequest{Prefix: "Events/"}, func(lease.EventID) { close(began) }) {
			if err != nil {
				if ctx.Err() == nil {
					t.Error(err)
				}
				close(steps)
				return
			}
			steps <- step{e.Type, e.Token}
		}
	}()
	<-began
	cl := clientOf(t, c, 1)
	for i := range c.Size() {
		for k := range 20 {
			if k == 10 {
				must(t, c.Kill(i))
			}
			g, err := cl.Acquire(ctx, lease.AcquireRequest{Resource: fmt.Sprint("Events/", k), Holder: "h", TTL: time.Hour, Key: lease.Key{Text: fmt.Sprint("Events/", i, k)}})
			must(t, err)
			must(t, cl.Release(ctx, lease.ReleaseRequest{Resource: g.Resource, Token: g.Token}))
			for _, want := range []step{{lease.EventGranted, g.Token}, {lease.EventReleased, g.Token}} {
				if got, ok := <-steps; !ok || got != want {
					t.Fatalf("event %+v, want %+v", got, want)
				}
			}
		}
		must(t, c.Start(i))
		awaitReady(t, c, i)
	}
}

// Writes resume after each transfer of leadership.
func TestLeadershipRotatesUnderLoad(t *testing.T) {
	mostlyWaits(t)
	c := startCluster(t, ClusterConfig{})
	h := NewHistory()
	cl := clientOf(t, c, 0)
	rounds := size(15, 500)
	rules := somethingHappened(rounds/10 + 1)
	underLoad(t, eightClients(c), h, rules, func() {
		for i := range rounds {
			_, err := cl.MoveLeader(t.Context(), fmt.Sprintf("n%d", i%c.Size()+1))
			must(t, err)
			awaitSuccesses(t, h, 20)
		}
	})
	judge(t, h, rules)
}
