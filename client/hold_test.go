package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// lasting grants, renews or releases a lease.
func lasting(ttl, remaining time.Duration) step {
	return say(200, fmt.Sprintf(
		`{"resource":"a/b","holder":"A","token":8,"ttl_ms":%d,"remaining_ms":%d,"released":true}`,
		ttl.Milliseconds(), remaining.Milliseconds()))
}

const shortTTL = 3 * time.Second

var healthy = lasting(shortTTL, shortTTL)

func hold(ctx context.Context, t *testing.T, s *script, config client.Config) *client.Held {
	t.Helper()
	h, err := newClient(t, s, config).Hold(ctx, lease.AcquireRequest{Resource: "a/b", Holder: "A", TTL: shortTTL})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func (s *script) count(method string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Count(strings.Join(s.sent, " "), method)
}

func wantCause(ctx context.Context, t *testing.T, want error) {
	t.Helper()
	if got := context.Cause(ctx); !errors.Is(got, want) {
		t.Errorf("cause = %v, want %v", got, want)
	}
}

func TestHoldRenewsUntilItIsStopped(t *testing.T) {
	stale := &fence.StaleTokenError{Resource: "a/b", Token: 8, HighWater: 9}
	for name, test := range map[string]struct {
		stop     func(*client.Held, func())
		cause    error
		releases int
	}{
		"closed":    {func(h *client.Held, _ func()) { h.Close() }, client.ErrClosed, 1},
		"detached":  {func(h *client.Held, _ func()) { h.Detach() }, client.ErrClosed, 0},
		"cancelled": {func(_ *client.Held, cancel func()) { cancel() }, context.Canceled, 1},
		"fenced":    {func(h *client.Held, _ func()) { fence.Check(h.Context(), stale) }, fence.ErrFenced, 1},
	} {
		bubble(t, name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			s := new(script).then(healthy)
			h := hold(ctx, t, s, client.Config{})
			want := []fence.Token{{Resource: "a/b", Number: 8, Holder: "A"}}
			if got := fence.Tokens(h.Context()); !slices.Equal(got, want) {
				t.Errorf("the context carries %v", got)
			}
			for range 10 {
				<-h.Renewed()
				if left := time.Until(h.Deadline()); left != shortTTL {
					t.Errorf("%v left after a renewal", left)
				}
			}
			test.stop(h, cancel)
			time.Sleep(time.Minute)
			err := errors.Join(h.Close(), h.Close())
			wantCause(h.Context(), t, test.cause)
			if err != nil || s.count("PUT") != 10 || s.count("DELETE") != test.releases {
				t.Errorf("%v after %v", err, s.sent)
			}
		})
	}
}

func TestHoldCancelsBeforeTheDeadline(t *testing.T) {
	late := func(r *http.Request) (*http.Response, error) { time.Sleep(2 * time.Second); return healthy(r) }
	for name, renewal := range map[string]step{"hangs": hang, "no leader": noLeader, "403": forbidden, "late": late} {
		bubble(t, name, func(t *testing.T) {
			h := hold(t.Context(), t, new(script).then(healthy, renewal), client.Config{})
			deadline := h.Deadline()
			<-h.Context().Done()
			if left := time.Until(deadline); left != shortTTL/8 {
				t.Errorf("cancelled with %v left", left)
			}
			time.Sleep(time.Minute)
			wantCause(h.Context(), t, lease.ErrLeaseLost)
			if !h.Deadline().Equal(deadline) {
				t.Error("the deadline moved after the loss")
			}
		})
	}
}

func TestHoldNoticesRevocationOfAnExtendedLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		h := hold(t.Context(), t, new(script).then(healthy, lasting(time.Hour, time.Hour), lost), client.Config{})
		<-h.Context().Done()
		wantCause(h.Context(), t, lease.ErrLeaseLost)
		if err := h.Close(); err != nil || !h.Deadline().IsZero() || time.Since(began) != shortTTL/2 {
			t.Errorf("%v; deadline %v after %v", err, h.Deadline(), time.Since(began))
		}
	})
}

func TestCloseReleasesALostLeaseOnlyAfterARestore(t *testing.T) {
	for reason, releases := range map[string]int{"restored": 1, "revoked": 0} {
		bubble(t, reason, func(t *testing.T) {
			s := new(script).then(healthy, say(410, problem("lease-lost", 410, `,"reason":"`+reason+`"`)), healthy)
			h := hold(t.Context(), t, s, client.Config{})
			<-h.Context().Done()
			wantCause(h.Context(), t, lease.ErrLeaseLost)
			synctest.Wait()
			if early := s.count("DELETE"); early != 0 {
				t.Errorf("%d releases while the work may still run, want none", early)
			}
			if err := h.Close(); err != nil || s.count("DELETE") != releases {
				t.Errorf("Close = %v after %d releases, want nil after %d", err, s.count("DELETE"), releases)
			}
		})
	}
}

func TestHoldCountsSuspend(t *testing.T) {
	bubble(t, "polled", func(t *testing.T) {
		s := new(script).then(healthy)
		h := hold(t.Context(), t, s, client.Config{})
		synctest.Wait()
		s.suspended.Store(int64(time.Minute))
		wantCause(h.Context(), t, lease.ErrLeaseLost)
		if left := time.Until(h.Deadline()); left != shortTTL-time.Minute {
			t.Errorf("%v left", left)
		}
	})
	bubble(t, "blocked", func(t *testing.T) {
		s := new(script).then(lasting(time.Hour, time.Hour))
		done, began := hold(t.Context(), t, s, client.Config{}).Context().Done(), time.Now()
		synctest.Wait()
		s.suspended.Store(int64(time.Hour))
		<-done
		if time.Since(began) > 250*time.Millisecond {
			t.Errorf("noticed after %v", time.Since(began))
		}
	})
}

func TestHoldRenewsALateGrantBeforeReturning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := hold(t.Context(), t, new(script).then(lasting(shortTTL, 100*time.Millisecond), healthy), client.Config{})
		if left := time.Until(h.Deadline()); left != shortTTL {
			t.Errorf("%v left", left)
		}
	})
}

// The first node fails just as it is needed, and the others take 1.5 s to elect a leader. The balancer never takes
// the node out, and picks it for two attempts in three. Simulated time makes the bounds exact.
func TestFailoverFitsAThreeSecondLease(t *testing.T) {
	faults := map[string]step{
		"frozen": hang, "killed": notDialled, "reset": cut, "cut off": after(5*time.Second, noLeader),
		"unready": noLeader, "bad gateway": say(502, "<html>"),
	}
	for name, fault := range faults {
		for _, endpoints := range [][]string{{"http://n1", "http://n2", "http://n3"}, {"http://balancer"}} {
			config := client.Config{Endpoints: endpoints}
			degraded := func(in time.Duration, respond step) step {
				var turn atomic.Int64
				elected := time.Now().Add(in + 1500*time.Millisecond)
				return func(r *http.Request) (*http.Response, error) {
					if r.URL.Host == "n1" || r.URL.Host == "balancer" && turn.Add(1)%3 != 0 {
						return fault(r)
					}
					return after(time.Until(elected), respond)(r)
				}
			}
			bubble(t, fmt.Sprint(name, "/", len(endpoints), " endpoints"), func(t *testing.T) {
				h := hold(t.Context(), t, new(script).then(healthy, degraded(shortTTL/4, healthy)), config)
				time.Sleep(time.Minute)
				wantCause(h.Context(), t, nil)

				for _, wait := range []time.Duration{0, time.Minute} {
					began := time.Now()
					c := newClient(t, new(script).then(degraded(0, granted)), config)
					_, err := c.Acquire(t.Context(), waitFor(wait))
					if took := time.Since(began); err != nil || took > 3*time.Second {
						t.Errorf("acquire with wait %v: %v after %v", wait, err, took)
					}
				}

				began := time.Now()
				events := say(200, eventText(2), "Content-Type", "text/event-stream")
				c := newClient(t, new(script).then(degraded(0, events)), config)
				for _, err := range c.Events(t.Context(), client.EventsRequest{}, nil) {
					if took := time.Since(began); err != nil || took > 3*time.Second {
						t.Errorf("watch: %v after %v", err, took)
					}
					break
				}
				h.Detach()
				time.Sleep(time.Hour) // the wait's other attempts time out
			})
		}
	}
}

// stalePool is a transport whose idle connections all lead to a frozen node.
type stalePool struct{ closed atomic.Bool }

func (p *stalePool) CloseIdleConnections() { p.closed.Store(true) }

func (p *stalePool) RoundTrip(r *http.Request) (*http.Response, error) {
	if p.closed.Load() {
		return renewed(r)
	}
	return hang(r)
}

func TestFailoverThroughOneAddressReconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := client.Config{Endpoints: []string{"http://balancer"}, HTTP: &http.Client{Transport: new(stalePool)}}
		check(t, calls["get"](t.Context(), newClient(t, nil, config)))
	})
}
