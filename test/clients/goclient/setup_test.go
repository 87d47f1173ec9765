// Package goclient tests the Go client against nodes, load balancers and other processes.
package goclient

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

var (
	check        = testkit.Must
	connect      = clustertest.Connect
	awaitWaiters = clustertest.AwaitWaiters
)

// async starts f and returns a function that waits for its results.
func async[T any](f func() (T, error)) func() (T, error) {
	result := sync.OnceValues(f)
	go result()
	return result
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
