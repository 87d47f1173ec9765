//go:build integration || slow

package compat

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// An upgraded node reports a lock delay, whichever version leads. A node of v0.15.0 still says not-held, and the client
// invents no time for it.
func TestLockDelayIsReportedDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	const released, upgraded = 0, 1
	c := clustertest.New(t, clustertest.Config{Nodes: 3})
	c.Use(released, testbin.ReleasedAt(t, "2cf3f17"))
	for i := range 3 {
		must(t, c.Start(i))
	}
	c.AwaitReady(0, 1, 2)
	admin := c.Client()
	for leader := range 3 {
		testkit.Eventually(t, "the transfer", func() error {
			_, err := admin.MoveLeader(t.Context(), fmt.Sprint("n", leader+1))
			return err
		})
		name := fmt.Sprint("delayed/", leader)
		grant, err := admin.Acquire(t.Context(), lease.AcquireRequest{
			Resource: name, Holder: "h", TTL: time.Hour, LockDelay: lease.MaxLockDelay,
		})
		must(t, err)
		_, err = admin.Revoke(t.Context(), lease.RevokeRequest{Resource: name})
		must(t, err)

		_, err = clustertest.Connect(t, c.Endpoint(upgraded)).Get(t.Context(), name)
		got, ok := errors.AsType[*lease.Error](err)
		if !ok || got.Code != lease.CodeNotHeld || got.Reason != lease.ReasonLockDelay || got.Remaining <= 0 ||
			got.CurrentToken != grant.Token {
			t.Errorf("while n%d leads, Get from an upgraded node = %#v, want not-held with the lock delay", leader+1, err)
		}
		_, err = clustertest.Connect(t, c.Endpoint(released)).Get(t.Context(), name)
		if !errors.Is(err, lease.ErrNotHeld) || strings.Contains(err.Error(), "left") {
			t.Errorf("while n%d leads, Get from v0.15.0 = %v, want not-held without a time", leader+1, err)
		}
	}
}
