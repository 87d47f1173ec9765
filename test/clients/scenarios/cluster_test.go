package scenarios

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

// cluster is a set of node processes, with a client for the test's own requests.
type cluster struct {
	*clustertest.Cluster
	t     testing.TB
	admin *client.Client
}

// launch does not wait for the nodes, which may require credentials.
func launch(t testing.TB, binary string, nodes int, args ...string) *cluster {
	c := clustertest.New(t, clustertest.Config{Binary: binary, Nodes: nodes, Args: args})
	must(t, c.StartAll())
	return &cluster{c, t, c.Client()}
}

func startCluster(t testing.TB, nodes int) *cluster {
	c := clustertest.Start(t, clustertest.Config{Nodes: nodes})
	return &cluster{c, t, c.Client()}
}

func endpoints(urls ...string) string { return "HIGHWATER_ENDPOINTS=" + strings.Join(urls, ",") }

// via returns the setting that lists all endpoints, starting with the given node's.
func (c *cluster) via(node int) string {
	return endpoints(slices.Concat(c.Endpoints()[node:], c.Endpoints()[:node])...)
}

// take waits for a resource, and never renews it.
func (c *cluster) take(resource string, ttl time.Duration) {
	c.t.Helper()
	request := lease.AcquireRequest{Resource: resource, Holder: "test", TTL: ttl, Wait: patience}
	_, err := c.admin.Acquire(c.t.Context(), request)
	must(c.t, err)
}

// outlast returns once the cluster has expired a lease granted now, and so every older one that was not renewed.
func (c *cluster) outlast(ttl time.Duration) {
	c.t.Helper()
	c.take("unrenewed", ttl)
	c.take("unrenewed", time.Hour)
}

func (c *cluster) revoke(resource string) {
	c.t.Helper()
	_, err := c.admin.Revoke(c.t.Context(), lease.RevokeRequest{Resource: resource})
	must(c.t, err)
}

// handOver revokes the lease that the waiters queue for, and lets each of them hold it in turn.
func (c *cluster) handOver(resource string, waiters workers) {
	c.t.Helper()
	c.revoke(resource)
	for _, w := range waiters {
		w.expect("held")
		w.finish()
	}
}

func (c *cluster) waiters(resource string) int {
	queue, err := c.admin.Queue(c.t.Context(), resource)
	must(c.t, err)
	return len(queue)
}

func (c *cluster) awaitWaiters(resource string, n int) {
	c.t.Helper()
	clustertest.AwaitWaiters(c.t, c.admin, resource, n)
}

// enqueue starts workers that wait for one resource, in order.
func (c *cluster) enqueue(resource string, j job, env ...string) (all workers) {
	c.take(resource, time.Hour)
	j.Resources, j.WaitMS = []string{resource}, patience.Milliseconds()
	for _, l := range languages(c.t) {
		all = append(all, l.start(c.t, j, env...))
		c.awaitWaiters(resource, len(all))
	}
	return all
}

// finish checks that the workers still hold their leases, and that they release them.
func (c *cluster) finish(all workers) {
	c.t.Helper()
	for _, w := range all {
		if _, err := c.admin.Get(c.t.Context(), w.name); err != nil {
			c.t.Errorf("%s did not keep its lease: %v", w.name, err)
		}
		w.finish()
		if _, err := c.admin.Get(c.t.Context(), w.name); !errors.Is(err, lease.ErrNotHeld) {
			c.t.Errorf("%s did not release its lease: %v", w.name, err)
		}
	}
}
