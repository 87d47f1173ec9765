package client_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

func TestGrantInFlightIsReleasedWhenTheContextEnds(t *testing.T) {
	const flight, patience = 300 * time.Millisecond, 100 * time.Millisecond
	for _, test := range []struct {
		name     string
		callers  int
		deadline bool
	}{
		{"alone, cancelled", 1, false}, {"alone, deadline", 1, true},
		{"batched, cancelled", 3, false}, {"batched, deadline", 3, true},
	} {
		bubble(t, test.name, func(t *testing.T) {
			var releases atomic.Int64
			s := new(script).then(func(r *http.Request) (*http.Response, error) {
				if r.Method == http.MethodDelete {
					releases.Add(1)
					return released(r)
				}
				body, _ := io.ReadAll(r.Body)
				r.Body = io.NopCloser(bytes.NewReader(body))
				if n := bytes.Count(body, []byte(`"release"`)); n > 0 {
					releases.Add(int64(n))
					return each(released)(r)
				}
				return after(flight, byRoute(each(granted), granted))(r)
			})
			c := newClient(t, s, client.Config{ForceBatching: true})
			if test.callers > 1 {
				c.BatchAlways()
				c.HoldBatches()
			}
			ctx, cancel := context.WithCancel(t.Context())
			if test.deadline {
				ctx, cancel = context.WithTimeout(ctx, patience)
			} else {
				time.AfterFunc(patience, cancel)
			}
			defer cancel()
			began := time.Now()
			concurrently(test.callers, func(int) {
				_, err := c.Hold(ctx, lease.AcquireRequest{Resource: "a/b", Holder: "A"})
				if err == nil || !errors.Is(err, ctx.Err()) || errors.Is(err, lease.ErrOutcomeUnknown) != test.deadline {
					t.Errorf("Hold returned %v, want %v, and an unknown outcome only at a deadline", err, ctx.Err())
				}
			})
			if test.deadline {
				if took := time.Since(began); took != patience {
					t.Errorf("Hold returned after %v, want its deadline of %v", took, patience)
				}
				time.Sleep(time.Second)
			}
			if got := releases.Load(); got != int64(test.callers) {
				t.Errorf("%d grants were released, want %d; requests: %s", got, test.callers, strings.Join(s.sent, ", "))
			}
		})
	}
}

func TestAcquireIsNotWithdrawnWhereThatCouldHarm(t *testing.T) {
	for name, r := range map[string]lease.AcquireRequest{
		"the caller's key": {Resource: "a/b", Holder: "A", Key: lease.Key{Text: "mine"}},
		"a minimum hold":   {Resource: "a/b", Holder: "A", MinHold: time.Hour},
	} {
		bubble(t, name, func(t *testing.T) {
			s := new(script).then(hang)
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Millisecond, cancel)
			_, err := newClient(t, s, client.Config{}).Acquire(ctx, r)
			wantError(t, err, lease.ErrOutcomeUnknown)
			s.wantRequests(t, 1)
		})
	}
}

// An errgroup cancels its context with the error of another goroutine, and net/http returns that cause.
func TestCauseOfAContextIsNotTakenForAFailureToConnect(t *testing.T) {
	_, refused := notDialled(nil)
	_, untrusted := notTrusted(nil)
	for name, cause := range map[string]error{"dial": refused, "certificate": untrusted} {
		bubble(t, name, func(t *testing.T) {
			s := new(script).then(hang, granted, released)
			ctx, cancel := context.WithCancelCause(t.Context())
			time.AfterFunc(time.Millisecond, func() { cancel(cause) })
			err := calls["acquire"](ctx, newClient(t, s, client.Config{}))
			if !errors.Is(err, context.Canceled) || errors.Is(err, cause) || len(s.sent) != 3 {
				t.Errorf("Acquire returned %v after %v, want a cancellation after a withdrawal and a release", err, s.sent)
			}
		})
	}
}
