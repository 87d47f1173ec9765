// Package clienttest provides a client for the tests of programs that use Highwater. It is connected to a real node
// inside the test's process, so tests need no binary, fixed port or cleanup.
//
//	c := clienttest.New(t)
//	old, err := c.Hold(ctx, lease.AcquireRequest{Resource: "invoices/B-1042", Holder: "worker"})
//	...
//	rival := clienttest.TakeOver(t, c, "invoices/B-1042")
//	err = fence.Seal(rival.Context(), db)
//	err = fence.InTx(context.WithoutCancel(old.Context()), db, nil, save) // fence.ErrFenced
//
// The node uses real sockets and time, so it cannot run inside a [testing/synctest] bubble.
//
// One of the node's libraries reconfigures the standard logger during initialization, and this package undoes that. The
// settings that an init function makes can still be lost on Windows, or if its package imports net or log/syslog. In
// those cases, configure the logger in TestMain.
package clienttest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testhooks"
	"github.com/highwater/highwater/lease"
)

// patience is the timeout of this package's own operations. Only a failing test waits this long.
const patience = time.Minute

// New starts an empty cluster of one node and returns its client. Both are closed when the test ends.
//
// Tokens start at the Unix time in units of 10 µs. They therefore exceed those of earlier runs, so that tests can
// reuse a guarded database, and stay below those of any cluster with the automatic floor.
//
// Sequences start above the Unix time in the same units, as in the other languages' kits. A later run repeats an
// earlier run's values only if that run allocated more than 100,000 values for each second between the two.
func New(t testing.TB) *client.Client {
	t.Helper()
	endpoint, err := startNode(t, lease.Token(time.Now().UnixMicro()/10))
	if err != nil {
		t.Fatalf("clienttest: cannot start a node: %v", err)
	}
	c, err := client.New(client.Config{Endpoints: []string{endpoint}, RetryFor: patience})
	if err != nil {
		t.Fatalf("clienttest: %v", err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// Revoke ends the lease on resource now, and the first waiter gets the resource. If c holds the lease, its context has
// been cancelled with [lease.ErrLeaseLost] when Revoke returns. Revoke also ends a minimum hold. The test fails if the
// resource has neither a lease nor a minimum hold.
func Revoke(t testing.TB, c *client.Client, resource string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if _, err := c.Revoke(ctx, lease.RevokeRequest{Resource: resource}); err != nil {
		t.Fatalf("clienttest: cannot revoke %q: %v", resource, err)
	}
	testhooks.RenewNow(ctx, c)
}

// TakeOver ends the lease on resource like [Revoke], if there is one, and returns a new lease for the holder "rival".
// That lease lasts until it is closed or revoked. The test fails if the resource has waiters, who would come first.
// If the name is that of a slot, such as ledger/0, the lease's Slot method reports it.
func TakeOver(t testing.TB, c *client.Client, resource string) *client.Held {
	t.Helper()
	ctx := context.Background()
	current, err := c.Get(ctx, resource)
	// Release a lease that has a lock delay. Revoking it would block the resource for that delay, and the rival could not
	// acquire it.
	if err == nil && current.LockDelay > 0 {
		err = c.Release(ctx, lease.ReleaseRequest{Resource: resource, Token: current.Token})
	}
	if err == nil || errors.Is(err, lease.ErrNotHeld) {
		_, err = c.Revoke(ctx, lease.RevokeRequest{Resource: resource}) // ends the lease or its minimum hold
		testhooks.RenewNow(ctx, c)
	}
	var rival *client.Held
	if err == nil || errors.Is(err, lease.ErrNotHeld) {
		rival, err = c.Hold(ctx, lease.AcquireRequest{Resource: resource, Holder: "rival", TTL: lease.MaxTTL})
	}
	if err != nil {
		t.Fatalf("clienttest: cannot take over %q: %v", resource, err)
	}
	testhooks.MarkPooled(rival)
	return rival
}
