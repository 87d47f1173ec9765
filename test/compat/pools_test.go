package compat

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// A node of the first release that has not returned yet keeps the cluster at level 1.
func TestPoolsAndMinimumHoldsBelowTheirLevel(t *testing.T) {
	t.Parallel()
	s := loadThreeNodes(t, testbin.Releases[0]).server
	must(t, errors.Join(s.Start(0), s.Start(1)))
	s.AwaitReady(0, 1)
	c := clustertest.Connect(t, s.Endpoint(0))
	defer c.Close()
	for _, r := range []lease.AcquireRequest{{Limit: 2}, {MinHold: time.Hour}} {
		r.Resource, r.Holder = "new", "h"
		wantRefused(t, func() error {
			_, err := c.Acquire(t.Context(), r)
			return err
		})
		wantRefused(t, func() error {
			results, err := c.Batch(t.Context(), lease.BatchRequest{Operations: []lease.Operation{{Acquire: &r}}})
			if err == nil && results[0].Err != nil {
				return results[0].Err
			}
			return err
		})
	}
	for l, err := range c.List(t.Context(), "new") {
		t.Errorf("after the refusals: %+v, %v", l, err)
	}

	lock := func(args string, code int, want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), testbin.Current(t), strings.Fields("lock "+args+" -- echo ran")...)
		cmd.Env = []string{"PATH=/usr/bin:/bin", "HIGHWATER_ENDPOINTS=" + s.Endpoint(0)}
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
			t.Errorf("lock %s: %v, want code %d and %q in: %s", args, cmd.ProcessState, code, want, out)
		}
	}
	lock("new --limit 2 --min-hold 1h", 1, "requires feature level 3")
	// The released flag still prevents a second run, whether the TTL is shorter or longer than the minimum hold.
	for name, ttl := range map[string]string{"extended": "1m", "kept": "2h"} {
		args := name + " --min-hold 1h --ttl " + ttl
		lock(args, 0, "ran")
		lock(args, 75, "held by")
		if l, err := c.Get(t.Context(), name); err != nil || l.Remaining < 45*time.Minute {
			t.Errorf("lock %s left %+v, %v", args, l, err)
		}
	}
}

// wantRefused repeats a request whose outcome an election has left unknown.
func wantRefused(t *testing.T, request func() error) {
	t.Helper()
	err := request()
	for tries := 0; tries < 10 && errors.Is(err, lease.ErrOutcomeUnknown); tries++ {
		err = request()
	}
	if !errors.Is(err, &lease.Error{Code: lease.CodeRefused}) || !strings.Contains(err.Error(), "feature level 3") {
		t.Errorf("got %v, want a refusal that names the feature level", err)
	}
}
