// Package integration tests the Go client against nodes, load balancers and other processes. These tests are apart
// from package client because go mod tidy downloads whatever the tests of an imported package need.
package integration

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/chaos"
	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// patience is when a test gives up on something that should have happened.
const patience = time.Minute

func eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(patience); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

// startCluster runs server processes until the test ends.
func startCluster(t testing.TB, config chaos.ClusterConfig) *chaos.Cluster {
	config.Dir, config.TokenFloor = t.TempDir(), "1"
	nodes, err := chaos.NewCluster(config)
	check(t, err)
	t.Cleanup(func() { nodes.Close() })
	check(t, nodes.StartAll())
	for i := range nodes.Size() {
		eventually(t, "a ready node", func() bool { return nodes.Ready(t.Context(), i) == nil })
	}
	return nodes
}

func connect(t testing.TB, endpoints ...string) *client.Client {
	c, err := client.New(client.Config{Endpoints: endpoints, RetryFor: patience})
	check(t, err)
	return c
}

func awaitWaiters(t testing.TB, c *client.Client, resource string, n int) {
	t.Helper()
	eventually(t, "waiters", func() bool {
		waiters, err := c.Queue(t.Context(), resource)
		return err == nil && len(waiters) == n
	})
}

// async starts f and returns a function that waits for its results.
func async[T any](f func() (T, error)) func() (T, error) {
	result := sync.OnceValues(f)
	go result()
	return result
}

func skipIfShort(t testing.TB, reason string) {
	if testing.Short() {
		t.Skip(reason)
	}
}

func newClient(t testing.TB, config client.Config) *client.Client {
	t.Helper()
	c, err := client.New(config)
	check(t, err)
	return c
}

// release sends the simplest write.
func release(ctx context.Context, c *client.Client) error {
	return c.Release(ctx, lease.ReleaseRequest{Resource: "a/b", Token: 8})
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t testing.TB, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("err = %v, want %v", got, want)
	}
}

func wantCause(ctx context.Context, t testing.TB, want error) {
	t.Helper()
	wantError(t, context.Cause(ctx), want)
}
