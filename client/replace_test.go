package client_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// results responds to a batch with the body of each step.
func results(steps ...step) step {
	return func(r *http.Request) (*http.Response, error) {
		var bodies []string
		for _, s := range steps {
			resp, _ := s(r)
			body, _ := io.ReadAll(resp.Body)
			bodies = append(bodies, string(body))
		}
		return say(200, `{"results":[`+strings.Join(bodies, ",")+`]}`)(r)
	}
}

// keyLog records the idempotency keys of the attempts for each path.
type keyLog struct {
	mu     sync.Mutex
	byPath map[string]map[string]bool
}

func (l *keyLog) record(next step) step {
	return func(r *http.Request) (*http.Response, error) {
		l.mu.Lock()
		if l.byPath == nil {
			l.byPath = map[string]map[string]bool{"/v1/batch": {}, "/v1/leases/a/b": {}}
		}
		if r.Method == http.MethodPost {
			l.byPath[r.URL.Path][map[string][]string(r.Header)["idempotency-key"][0]] = true
		}
		l.mu.Unlock()
		return next(r)
	}
}

var replacement = lease.AcquireRequest{Resource: "a/b", Holder: "A", Replacing: 7}

func TestReplacementReportsItsAcquire(t *testing.T) {
	unknown := say(404, problem("token-unknown", 404, ""))
	for name, test := range map[string]struct {
		release, acquire step
		want             error
	}{
		"reserved":        {released, granted, nil},
		"expired":         {lost, granted, nil},
		"unknown":         {unknown, granted, nil},
		"foreign, ended":  {forbidden, granted, nil},
		"foreign":         {forbidden, held, &lease.Error{Code: lease.CodeForbidden}},
		"second delivery": {released, held, lease.ErrLeaseHeld},
		"over a quota":    {released, busy, lease.ErrTooBusy},
		"replayed late":   {released, lost, lease.ErrNoLeader},
	} {
		bubble(t, name, func(t *testing.T) {
			s := new(script).then(results(test.release, test.acquire))
			h, err := newClient(t, s, client.Config{}).Hold(t.Context(), replacement)
			if test.want != nil {
				wantError(t, err, test.want)
			} else if err != nil || h.Token() != 8 {
				t.Errorf("Hold returned %v, %v; want token 8", h, err)
			}
			s.wantRequests(t, 1)
		})
	}
}

func TestReplacementCountsItsDeadlineFromTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(script).then(after(10*time.Millisecond, results(released, granted)))
		sent := time.Now()
		h, err := newClient(t, s, client.Config{}).Hold(t.Context(), replacement)
		if err != nil {
			t.Fatal(err)
		}
		if got := h.Deadline().Sub(sent); got > h.Lease().TTL {
			t.Errorf("the deadline is %v after the request, want at most the TTL of %v", got, h.Lease().TTL)
		}
	})
}

func TestReplacementWithAWaitOutlastsAnOutageUnderOneKey(t *testing.T) {
	for _, key := range []string{"", "mine"} {
		bubble(t, fmt.Sprintf("key %q", key), func(t *testing.T) {
			var keys keyLog
			recovered := time.Now().Add(time.Minute)
			s := new(script).then(keys.record(func(r *http.Request) (*http.Response, error) {
				if time.Now().Before(recovered) {
					return doubt(r)
				}
				return byRoute(results(released, held), granted)(r)
			}))
			r := replacement
			r.Wait, r.Key.Text = time.Hour, key
			if _, err := newClient(t, s, client.Config{}).Hold(t.Context(), r); err != nil {
				t.Fatal(err)
			}
			batch, wait := keys.byPath["/v1/batch"], keys.byPath["/v1/leases/a/b"]
			if len(batch) != 1 || len(wait) != 1 || batch[key] || wait[key] != (key != "") {
				t.Errorf("the batch had the keys %v and the wait %v, want one each, and the caller's for the wait", batch, wait)
			}
		})
	}
}

func TestCancelledReplacementIsWithdrawnUnlessItHasAMinHold(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Hour} {
		for minHold, releases := range map[time.Duration]int{0: 1, time.Hour: 0} {
			bubble(t, fmt.Sprint(wait, minHold), func(t *testing.T) {
				var keys keyLog
				s := new(script).then(keys.record(hang), keys.record(byRoute(results(released, granted), released)))
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(time.Millisecond, cancel)
				r := replacement
				r.Wait, r.MinHold = wait, minHold
				_, err := newClient(t, s, client.Config{}).Hold(ctx, r)
				wantError(t, err, context.Canceled)
				s.wantRequests(t, 1+2*releases)
				if s.count("DELETE") != releases || len(keys.byPath["/v1/batch"]) != 1 {
					t.Errorf("sent %v with the keys %v, want %d releases and one key", s.sent, keys.byPath, releases)
				}
			})
		}
	}
}

func TestReplacementOvertakesTheWaitRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, new(script).then(byRoute(results(released, granted), hang)), client.Config{})
		ctx, cancel := context.WithCancel(t.Context())
		var waiters sync.WaitGroup
		defer waiters.Wait()
		defer cancel()
		for range 33 {
			waiters.Go(func() { c.Hold(ctx, lease.AcquireRequest{Resource: "a/b", Holder: "B", Wait: time.Hour}) })
		}
		synctest.Wait()
		r, began := replacement, time.Now()
		r.Wait = time.Hour
		if _, err := c.Hold(ctx, r); err != nil || time.Since(began) > time.Minute {
			t.Errorf("Hold returned %v after %v, want a lease long before the end of the waits", err, time.Since(began))
		}
	})
}

func TestFieldsOfHoldAreRefusedWhereTheyCannotWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := new(script).then(granted), t.Context()
		c := newClient(t, s, client.Config{})
		limited := lease.AcquireRequest{Resource: "a/b", Holder: "A", MaxHold: time.Hour}
		for _, r := range []lease.AcquireRequest{replacement, limited} {
			_, err := c.Acquire(ctx, r)
			wantError(t, err, lease.ErrBadRequest)
			_, err = c.Batch(ctx, lease.BatchRequest{Operations: []lease.Operation{{Acquire: &r}}})
			wantError(t, err, lease.ErrBadRequest)
		}
		several := replacement
		several.With, limited.Session = []string{"c"}, lease.SessionID{1}
		for _, r := range []lease.AcquireRequest{several, limited} {
			_, err := c.Hold(ctx, r)
			wantError(t, err, lease.ErrBadRequest)
		}
		s.wantRequests(t, 0)
	})
}
