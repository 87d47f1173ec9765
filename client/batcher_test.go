package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/lease"
)

// each responds to a batch with one result for every operation.
func each(result step) step {
	return func(r *http.Request) (*http.Response, error) {
		body, _ := io.ReadAll(r.Body)
		operations, err := wire.ReadBatch(body)
		if err != nil || len(body) > 16<<10 {
			panic(fmt.Sprintf("%s with %d bytes: %v", r.URL, len(body), err))
		}
		resp, _ := result(r)
		one, _ := io.ReadAll(resp.Body)
		return say(200, `{"results":[`+strings.Join(slices.Repeat([]string{string(one)}, len(operations)), ",")+`]}`)(r)
	}
}

func byRoute(batch, alone step) step {
	return func(r *http.Request) (*http.Response, error) {
		if r.URL.Path == "/v1/batch" {
			return batch(r)
		}
		return alone(r)
	}
}

// batching returns a client whose next concurrent calls share a batch.
func batching(t *testing.T, s *script, config client.Config) *client.Client {
	config.ForceBatching = true
	c := newClient(t, s, config)
	c.BatchAlways()
	c.HoldBatches()
	return c
}

func concurrently(n int, f func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { f(i) })
	}
	all.Wait()
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("err = %v, want %v", got, want)
	}
}

func (s *script) wantRequests(t *testing.T, want int) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.sent) != want {
		t.Errorf("sent %d requests, want %d", len(s.sent), want)
	}
}

func TestBatchedOutcomesReachTheirCallers(t *testing.T) {
	type steps = []step
	unknown := lease.ErrOutcomeUnknown
	slowlyBlocked := after(700*time.Millisecond, say(403, "<html>"))
	mismatch := say(422, problem(string(lease.CodeIdempotencyMismatch), 422, ""))
	for _, test := range []struct {
		name, call string
		steps      steps
		want       error
		requests   int
	}{
		{"granted", "acquire", steps{each(granted)}, nil, 1},
		{"held", "acquire", steps{each(held)}, lease.ErrLeaseHeld, 1},
		{"not sent", "acquire", steps{notDialled, granted}, nil, 4},
		{"blocked by a proxy", "acquire", steps{say(404, "<html>"), granted}, nil, 4},
		{"blocked by a slow proxy", "acquire", steps{byRoute(slowlyBlocked, granted)}, nil, 5},
		{"slowly blocked, cut off", "acquire", steps{slowlyBlocked, cut, slowlyBlocked}, unknown, 3},
		{"busy", "acquire", steps{busy}, lease.ErrTooBusy, 4},
		{"frozen node", "acquire", steps{hang, each(granted)}, nil, 2},
		{"cut off, not sent, granted", "acquire", steps{cut, notDialled, each(granted)}, nil, 3},
		{"cut off, stored refusal", "acquire", steps{cut, each(busy)}, lease.ErrTooBusy, 2},
		{"cut off, batch forbidden", "acquire", steps{cut, forbidden}, unknown, 2},
		{"cut off, call forbidden", "acquire", steps{cut, each(forbidden)}, unknown, 2},
		{"cut off, permissions changed", "acquire", steps{cut, mismatch}, unknown, 2},
		{"wrong results", "acquire", steps{each(released), each(granted)}, nil, 2},
		{"cut off, lost", "renew", steps{cut, each(lost)}, lease.ErrLeaseLost, 2},
		{"cut off, released", "release", steps{cut, each(released)}, nil, 2},
		{"slow but not hedged", "next", steps{after(time.Second, each(taken))}, nil, 1},
		{"cut off, busy", "next", steps{cut, each(busy)}, unknown, 2},
	} {
		bubble(t, test.call+"/"+test.name, func(t *testing.T) {
			s := new(script).then(test.steps...)
			c := batching(t, s, client.Config{})
			concurrently(3, func(int) { wantError(t, calls[test.call](t.Context(), c), test.want) })
			s.wantRequests(t, test.requests)
		})
	}
}

func TestOnlyBatchedAcquiresHaveAnIdempotencyKey(t *testing.T) {
	results := map[string]step{"acquire": granted, "renew": renewed, "release": released, "next": taken}
	for call, result := range results {
		bubble(t, call, func(t *testing.T) {
			var keys []string
			noting := func(next step) step {
				return func(r *http.Request) (*http.Response, error) {
					keys = append(keys, strings.Join(map[string][]string(r.Header)["idempotency-key"], ""))
					return next(r)
				}
			}
			c := batching(t, new(script).then(noting(cut), noting(each(result))), client.Config{})
			concurrently(3, func(int) { wantError(t, calls[call](t.Context(), c), nil) })
			if len(keys) != 2 || keys[0] != keys[1] || (keys[0] != "") != (call == "acquire") {
				t.Errorf("keys: %q", keys)
			}
		})
	}
}

func TestRefusalAfterTheBatchKeyExpiredIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(script)
		s.then(func(r *http.Request) (*http.Response, error) {
			s.suspended.Add(int64(time.Minute))
			return cut(r)
		}, each(held))
		c := batching(t, s, client.Config{})
		concurrently(2, func(int) { wantError(t, calls["acquire"](t.Context(), c), lease.ErrOutcomeUnknown) })
	})
}

func TestLateBatchedGrantGetsAFreshDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(script).then(after(8*time.Second, each(granted)), func(r *http.Request) (*http.Response, error) {
			if map[string][]string(r.Header)["idempotency-key"] != nil {
				return hang(r)
			}
			return byRoute(each(renewed), renewed)(r)
		})
		c := batching(t, s, client.Config{})
		concurrently(2, func(int) {
			if got, err := c.Acquire(t.Context(), waitFor(0)); err != nil || time.Until(got.Deadline) != got.TTL {
				t.Errorf("%v left: %v", time.Until(got.Deadline), err)
			}
		})
	})
}

func TestBatchedCallsKeepTheirDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		two := say(200, `{"results":[{"released":true},{"released":true}]}`)
		c := batching(t, new(script).then(after(50*ms, two)), client.Config{})
		timeouts := []time.Duration{ms, 20 * ms, time.Minute}
		want := []error{lease.ErrNoLeader, lease.ErrOutcomeUnknown, nil}
		began := time.Now()
		concurrently(3, func(i int) {
			ctx, cancel := context.WithTimeout(t.Context(), timeouts[i])
			defer cancel()
			err := calls["release"](ctx, c)
			wantError(t, err, want[i])
			wantError(t, err, ctx.Err())
			if took := time.Since(began); took != min(timeouts[i], 60*ms) {
				t.Errorf("call %d took %v", i, took)
			}
		})
	})
}

func TestCallsThatAreSentAtOnce(t *testing.T) {
	for name, test := range map[string]struct {
		calls  int
		config client.Config
		key    string
		wait   time.Duration
	}{
		"few":         {calls: 4},
		"disabled":    {calls: 20, config: client.Config{DisableBatching: true}},
		"one attempt": {calls: 20, config: client.Config{OneAttempt: true}},
		"own key":     {calls: 20, key: "k"},
		"waiting":     {calls: 20, wait: time.Minute},
	} {
		bubble(t, name, func(t *testing.T) {
			s := new(script).then(after(time.Millisecond, granted))
			test.config.ForceBatching = true
			c, r, began := newClient(t, s, test.config), waitFor(test.wait), time.Now()
			r.Key.Text = test.key
			concurrently(test.calls, func(int) {
				if _, err := c.Acquire(t.Context(), r); err != nil || time.Since(began) != time.Millisecond {
					t.Errorf("%v after %v", err, time.Since(began))
				}
			})
			s.wantRequests(t, test.calls)
		})
	}
}

func TestBadMetadataDoesNotSplitABatch(t *testing.T) {
	deep := strings.Repeat(`{"a":`, 40) + "1" + strings.Repeat("}", 40)
	bad := []string{deep, `[]`, `{`, `{},"op":"next"`, `{"a":1,"a":2}`, `{"a":"` + strings.Repeat("x", 5000) + `"}`}
	synctest.Test(t, func(t *testing.T) {
		s := new(script).then(byRoute(each(granted), say(400, problem("bad-request", 400, ""))))
		c := batching(t, s, client.Config{})
		concurrently(20, func(i int) {
			r, want := waitFor(0), error(nil)
			r.Metadata = []byte(`{"a": 1}`)
			if i < len(bad) {
				r.Metadata, want = []byte(bad[i]), lease.ErrBadRequest
			}
			_, err := c.Acquire(t.Context(), r)
			wantError(t, err, want)
		})
		s.wantRequests(t, 3) // the batch, and the two bad calls that only a node rejects
	})
}

func TestManyHoldersSurviveAFrozenNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		frozen := time.Now().Add(shortTTL / 4)
		elected := frozen.Add(1500 * time.Millisecond)
		c := batching(t, new(script).then(func(r *http.Request) (*http.Response, error) {
			if !time.Now().Before(frozen) {
				if r.URL.Host == "n1" {
					return hang(r)
				}
				time.Sleep(time.Until(elected))
			}
			return byRoute(each(healthy), healthy)(r)
		}), client.Config{})
		concurrently(400, func(int) { // more than fit in one batch
			h, err := c.Hold(t.Context(), waitFor(0))
			wantError(t, err, nil)
			if err == nil {
				time.Sleep(2 * shortTTL)
				wantError(t, context.Cause(h.Context()), nil)
				h.Detach()
			}
		})
		time.Sleep(time.Minute) // abandoned attempts end
	})
}

func TestContextValuesReachTheTransport(t *testing.T) {
	type tenant struct{}
	for name, traced := range map[string]bool{"custom transport": false, "trace": true} {
		bubble(t, name, func(t *testing.T) {
			forwarded := say(200, `{"released":true}`, "Highwater-Node", "n1", "Highwater-Leader", "n3")
			c := newClient(t, new(script).then(func(r *http.Request) (*http.Response, error) {
				if r.Context().Value(tenant{}) == nil {
					t.Errorf("%s %s lacks the caller's values", r.Method, r.URL)
				}
				return after(time.Millisecond, forwarded)(r)
			}), client.Config{ForceBatching: traced})
			ctx := context.WithValue(t.Context(), tenant{}, "a")
			if traced {
				ctx = httptrace.WithClientTrace(ctx, new(httptrace.ClientTrace))
			}
			concurrently(20, func(int) { wantError(t, calls["release"](ctx, c), nil) })
			time.Sleep(time.Second) // leader probes end
		})
	}
}

func TestOnlyWaitingCallersPaceABatch(t *testing.T) {
	for timeout, requests := range map[time.Duration]int{100 * time.Millisecond: 1, 400 * time.Millisecond: 2} {
		bubble(t, timeout.String(), func(t *testing.T) {
			s := new(script).then(after(1200*time.Millisecond, each(taken)))
			c := batching(t, s, client.Config{})
			impatient, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			go func() { wantError(t, calls["next"](impatient, c), lease.ErrOutcomeUnknown) }()
			wantError(t, calls["next"](t.Context(), c), nil)
			s.wantRequests(t, requests)
			time.Sleep(time.Minute) // abandoned attempts end
		})
	}
}

func TestBatchedGrantWithoutItsCallerIsReleased(t *testing.T) {
	for name, batch := range map[string]func() step{
		"sent once": func() step { return after(50*time.Millisecond, each(granted)) },
		"resent":    func() step { return new(script).then(after(50*time.Millisecond, cut), each(granted)).RoundTrip },
		"too late for the withdrawal": func() step {
			return new(script).then(after(3500*time.Millisecond, each(granted)), hang).RoundTrip
		},
	} {
		bubble(t, name, func(t *testing.T) {
			s := new(script).then(byRoute(batch(), released))
			c := batching(t, s, client.Config{})
			impatient, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
			defer cancel()
			go func() { wantError(t, calls["acquire"](impatient, c), lease.ErrOutcomeUnknown) }()
			wantError(t, calls["acquire"](t.Context(), c), nil)
			time.Sleep(time.Second) // longer than the release can be queued
			if got := s.count("DELETE"); got != 1 {
				t.Errorf("%d releases, want 1", got)
			}
		})
	}
}

func TestClosedClientRefusesABatchedCall(t *testing.T) {
	s := new(script).then(taken)
	c := newClient(t, s, client.Config{ForceBatching: true})
	c.BatchAlways()
	check(t, c.Close())
	concurrently(2, func(int) { wantError(t, calls["next"](t.Context(), c), client.ErrClosed) })
	s.wantRequests(t, 0)
}
