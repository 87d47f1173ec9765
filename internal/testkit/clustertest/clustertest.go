//go:build unix

// Package clustertest runs Highwater nodes as processes for the length of a test.
package clustertest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/launcher"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// Config describes a cluster. Its zero value is three nodes that run this checkout in a temporary directory.
type Config = launcher.ClusterConfig

// Cluster is a set of nodes, numbered from 0. Its own methods end the test on an error.
type Cluster struct {
	*launcher.Cluster
	t testing.TB
}

// New creates a cluster without starting it. If the test fails, it logs the end of each node's log.
// HIGHWATER_LOG_STORE selects the log store of a config that names none.
func New(t testing.TB, config Config) *Cluster {
	t.Helper()
	if config.Binary == "" {
		config.Binary = testbin.Current(t)
	}
	if config.Dir == "" {
		config.Dir = t.TempDir()
	}
	config.LogStore = cmp.Or(config.LogStore, os.Getenv("HIGHWATER_LOG_STORE"))
	nodes, err := launcher.NewCluster(config)
	testkit.Must(t, err)
	t.Cleanup(func() {
		if err := nodes.Close(); err != nil {
			t.Errorf("close the cluster: %v", err)
		}
		for i := range nodes.Size() {
			if t.Failed() {
				t.Logf("log of n%d:\n%s", i+1, testkit.Tail(nodes.Log(i)))
			}
		}
	})
	return &Cluster{nodes, t}
}

// Start is [New], and returns when every node is ready.
func Start(t testing.TB, config Config) *Cluster {
	t.Helper()
	c := New(t, config)
	testkit.Must(t, c.StartAll())
	c.AwaitReady(c.Others()...)
	return c
}

// Single starts a cluster of one node with additional flags, and returns its URL.
func Single(t testing.TB, flags ...string) string {
	t.Helper()
	return Start(t, Config{Nodes: 1, Args: flags}).Endpoint(0)
}

// Others returns the numbers of all nodes except the given ones.
func (c *Cluster) Others(except ...int) (nodes []int) {
	for i := range c.Size() {
		if !slices.Contains(except, i) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// AwaitReady waits until the nodes are ready.
func (c *Cluster) AwaitReady(nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		testkit.Eventually(c.t, fmt.Sprintf("n%d to be ready", i+1), func() error {
			if p := c.Process(i); !p.Running() {
				c.t.Fatalf("n%d exited with code %d, want it to become ready", i+1, p.ExitCode())
			}
			return c.Ready(c.t.Context(), i)
		})
	}
}

// AwaitLeader waits until a node other than the given ones leads, and returns it.
func (c *Cluster) AwaitLeader(except ...int) (leader int) {
	c.t.Helper()
	testkit.Eventually(c.t, "a leader", func() error {
		if leader = c.Leader(c.t.Context()); leader < 0 {
			return errors.New("no node leads")
		}
		if slices.Contains(except, leader) {
			return fmt.Errorf("n%d still leads", leader+1)
		}
		return nil
	})
	return leader
}

// Client returns a client of all nodes; see [Connect].
func (c *Cluster) Client() *client.Client {
	c.t.Helper()
	return Connect(c.t, c.Endpoints()...)
}

// Connect returns a client that retries through any failover that a test can cause.
func Connect(t testing.TB, endpoints ...string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: endpoints, RetryFor: testkit.Patience})
	testkit.Must(t, err)
	return c
}

// AwaitWaiters waits until exactly n requests queue for a resource, and returns their holders in order.
func AwaitWaiters(t testing.TB, c *client.Client, resource string, n int) (holders []string) {
	t.Helper()
	testkit.Eventually(t, fmt.Sprintf("%d waiters for %s", n, resource), func() error {
		queue, err := c.Queue(t.Context(), resource)
		holders = nil
		for _, waiter := range queue {
			holders = append(holders, waiter.Holder)
		}
		if err == nil && len(holders) != n {
			return fmt.Errorf("the queue is %q", holders)
		}
		return err
	})
	return holders
}
