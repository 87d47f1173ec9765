package goclient

import (
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

func TestRunOnceRepeatsARunUntilItSucceeds(t *testing.T) {
	t.Parallel()
	c := clienttest.New(t)
	r := lease.AcquireRequest{Resource: "cron/backup", Holder: "host", Wait: time.Minute}
	runs := func(r lease.AcquireRequest, run string, work func(*client.Held) error, wantRan bool, want error) {
		t.Helper()
		if ran, err := c.RunOnce(t.Context(), r, run, work); ran != wantRan || !errors.Is(err, want) {
			t.Errorf("RunOnce(%q) = %t, %v; want %t, %v", run, ran, err, wantRan, want)
		}
	}
	failure := errors.New("the disk is full")
	fail := func(*client.Held) error { return failure }
	runs(r, "$(date)", fail, false, lease.ErrBadRequest)
	runs(lease.AcquireRequest{Resource: r.Resource, Holder: r.Holder}, "today", fail, false, lease.ErrBadRequest)
	runs(r, "today", fail, true, failure)
	runs(r, "today", func(*client.Held) error { clienttest.Revoke(t, c, r.Resource); return nil }, true, lease.ErrLeaseLost)

	skipped := make(chan struct{})
	runs(r, "today", func(*client.Held) error {
		hurried := r
		hurried.Wait = time.Millisecond
		runs(hurried, "today", fail, false, lease.ErrLeaseHeld)
		go func() { defer close(skipped); runs(r, "today", fail, false, nil) }()
		clustertest.AwaitWaiters(t, c, r.Resource, 1)
		return nil
	}, true, nil)
	<-skipped
	runs(r, "tomorrow", fail, true, failure)
	clienttest.Revoke(t, c, "cron/backup/.done/today")
	runs(r, "today", fail, true, failure)
}
