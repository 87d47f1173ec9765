package client_test

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

func TestCloseEndsCallsDuringAnOutage(t *testing.T) {
	for outage, node := range map[string]step{"frozen": hang, "down": notDialled, "leaderless": noLeader} {
		for name, call := range calls {
			for _, callers := range []int{1, 8} {
				bubble(t, outage+"/"+name, func(t *testing.T) {
					c := newClient(t, new(script).then(node), client.Config{RetryFor: time.Hour, ForceBatching: true})
					began := time.Now()
					time.AfterFunc(100*time.Millisecond, func() { c.Close() })
					concurrently(callers, func(int) { wantError(t, call(context.Background(), c), client.ErrClosed) })
					if took := time.Since(began); took > 2*time.Second {
						t.Errorf("%d calls took %v", callers, took)
					}
				})
			}
		}
	}
}

func TestCloseLetsAPromptResponseArrive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, new(script).then(after(900*time.Millisecond, taken)), client.Config{})
		time.AfterFunc(time.Millisecond, func() { c.Close() })
		check(t, calls["next"](t.Context(), c))
	})
}

func TestCloseEndsTheLeftoverAttemptsOfAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		frozen := func(r *http.Request) (*http.Response, error) {
			defer ended.Store(true)
			return hang(r)
		}
		c := newClient(t, new(script).then(frozen, granted), client.Config{})
		h, err := c.Hold(context.Background(), waitFor(time.Hour))
		check(t, err)
		synctest.Wait()
		if ended.Load() {
			t.Error("the first attempt was closed, so its node may abandon the lease")
		}
		c.Close()
		synctest.Wait()
		if !ended.Load() || errors.Is(context.Cause(h.Context()), lease.ErrLeaseLost) {
			t.Errorf("the first attempt outlives Close, or the lease was lost: %v", context.Cause(h.Context()))
		}
	})
}
