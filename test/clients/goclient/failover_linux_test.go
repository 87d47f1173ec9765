package goclient

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/internal/testhooks"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

var (
	faults = []string{"frozen", "black-holed", "cut-off", "killed"}
	roles  = []string{"leader", "follower"}
)

// The TTL leaves room for an overloaded machine. TestFailoverFitsAThreeSecondLease checks the bounds on simulated
// time, and BenchmarkFailover on these processes.
func TestClientsSurviveTheFailureOfAnyNode(t *testing.T) {
	testkit.SkipIfShort(t, "requires haproxy and nginx")
	t.Parallel()
	for _, fault := range testkit.First(t, 2, faults) {
		for _, role := range testkit.First(t, 1, roles) {
			t.Run(fault+"/"+role, func(t *testing.T) {
				t.Parallel()
				failNode(t, fault, role, 12*time.Second)
			})
		}
	}
}

// BenchmarkFailover fails if a 3 s lease is lost. It reports the longest time from the fault to each result.
func BenchmarkFailover(b *testing.B) {
	for _, fault := range faults {
		for _, role := range roles {
			b.Run(fault+"/"+role, func(b *testing.B) {
				worst := map[string]time.Duration{}
				for b.Loop() {
					for name, took := range failNode(b, fault, role, 3*time.Second) {
						worst[name] = max(worst[name], took)
					}
				}
				b.ReportMetric(0, "ns/op")
				for name, took := range worst {
					b.ReportMetric(float64(took.Milliseconds()), name+"-ms")
				}
			})
		}
	}
}

// failNode breaks the node that clients try first, and returns how long each check took on the slowest route.
func failNode(t testing.TB, fault, role string, ttl time.Duration) map[string]time.Duration {
	nodes := clustertest.Start(t, clustertest.Config{TokenFloor: "1", Links: launcher.NewLinks()})
	defer nodes.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()
	victim := nodes.AwaitLeader()
	if role == "follower" {
		victim = (victim + 1) % 3
	}
	addrs := []string{nodes.Addr(victim), nodes.Addr((victim + 1) % 3), nodes.Addr((victim + 2) % 3)}
	var blackHole func()
	if fault == "black-holed" {
		addrs[0], blackHole = relay(t, addrs[0])
	}
	routes := map[string][]string{
		"list":         {"http://" + addrs[0], "http://" + addrs[1], "http://" + addrs[2]},
		"sockets":      {"http://" + addrs[0], "http://" + addrs[1], "http://" + addrs[2]},
		"haproxy-tcp":  {haproxy(t, balancer{Nodes: addrs, Mode: "tcp", Balance: "first"})},
		"haproxy-http": {haproxy(t, balancer{Nodes: addrs, Mode: "http", Balance: "roundrobin"})},
		"nginx":        {nginx(t, balancer{Nodes: addrs})},
	}
	checks := map[string]map[string]func() error{}
	for name, endpoints := range routes {
		checks[name] = route{name, endpoints, connect(t, "http://"+addrs[1])}.prepare(ctx, t)
	}
	renewalDue := time.Now().Add(ttl / 4)
	for name, endpoints := range routes {
		held, err := route{name: name, endpoints: endpoints}.connect(t).Hold(ctx, lease.AcquireRequest{Resource: name, Holder: "A", TTL: ttl})
		check(t, err)
		checks[name]["renew"] = func() error { return awaitDeadline(held, time.Now().Add(ttl)) }
	}
	if _, ok := t.(*testing.B); ok {
		time.Sleep(time.Until(renewalDue) - 10*time.Millisecond) // the worst moment for a holder
	}

	switch fault {
	case "frozen":
		check(t, nodes.Pause(victim))
	case "black-holed":
		blackHole()
		check(t, nodes.Split(victim))
	case "cut-off":
		check(t, nodes.Split(victim))
	case "killed":
		check(t, nodes.Kill(victim))
	}
	began, took := time.Now(), map[string]time.Duration{}
	var mu sync.Mutex
	var running sync.WaitGroup
	for route := range checks {
		for name, run := range checks[route] {
			running.Go(func() {
				if err := run(); err != nil {
					t.Errorf("%s through %s: %v", name, route, err)
				}
				mu.Lock()
				defer mu.Unlock()
				took[name] = time.Since(began)
			})
		}
	}
	running.Wait()
	return took
}

// route is one way to reach the cluster.
type route struct {
	name      string
	endpoints []string
	direct    *client.Client // connected to a node that stays healthy
}

// connect returns a new client. On the route "sockets" it has no other connections, as after a long run of writes.
func (r route) connect(t testing.TB) *client.Client {
	c := connect(t, r.endpoints...)
	if r.name == "sockets" {
		testhooks.OpenSockets(c)
	}
	return c
}

// prepare starts a waiter and a watcher, and returns the checks to run after the fault. Each has its own
// client, so that none learns of the fault from another.
func (r route) prepare(ctx context.Context, t testing.TB) map[string]func() error {
	request := func(name string, wait time.Duration) lease.AcquireRequest {
		return lease.AcquireRequest{Resource: r.name + "/" + name, Holder: "A", TTL: time.Hour, Wait: wait}
	}
	acquire := func(name string, wait time.Duration) func() error {
		c := r.connect(t)
		return func() error {
			_, err := c.Acquire(ctx, request(name, wait))
			return err
		}
	}
	blocker, err := r.direct.Hold(ctx, request("queue", 0))
	check(t, err)
	wait := sync.OnceValue(acquire("queue", testkit.Patience))
	go wait()
	awaitWaiters(t, r.direct, r.name+"/queue", 1)

	// Both watchers expect the release of the blocker.
	releases := client.EventsRequest{Prefix: r.name + "/queue", Types: []lease.EventType{lease.EventReleased}}
	watch := func(events iter.Seq2[lease.Event, error]) func() error {
		return func() error {
			next, stop := iter.Pull2(events)
			defer stop()
			if event, err, _ := next(); event.Token != blocker.Token() {
				return fmt.Errorf("Events yielded %+v, %v; want the release of token %d", event, err, blocker.Token())
			}
			return nil
		}
	}
	from := make(chan lease.EventID, 1)
	began := func(id lease.EventID) { from <- id }
	watching := sync.OnceValue(watch(r.connect(t).Events(ctx, releases, began)))
	go watching()
	testkit.Until(t, "an open stream", func() bool { return len(from) > 0 })
	releases.After = <-from

	return map[string]func() error{
		"acquire":    acquire("free", 0),
		"new-wait":   acquire("also-free", testkit.Patience),
		"new-watch":  watch(r.connect(t).Events(ctx, releases, nil)),
		"open-watch": watching,
		"open-wait": func() error {
			if err := blocker.Close(); err != nil {
				return err
			}
			return wait()
		},
	}
}

// awaitDeadline waits until renewals have moved the deadline past at.
func awaitDeadline(held *client.Held, at time.Time) error {
	for renewed := held.Renewed(); !held.Deadline().After(at); renewed = held.Renewed() {
		select {
		case <-renewed:
		case <-held.Context().Done():
			return context.Cause(held.Context())
		}
	}
	return nil
}
