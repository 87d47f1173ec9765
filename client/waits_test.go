package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// after answers when that time has passed.
func after(d time.Duration, step step) step {
	return func(r *http.Request) (*http.Response, error) {
		select {
		case <-time.After(d):
			return step(r)
		case <-r.Context().Done():
			return nil, r.Context().Err()
		}
	}
}

func grantedAfter(waited, remaining time.Duration, members string) step {
	return say(201, fmt.Sprintf(`{"resource":"a/b","holder":"A","token":8,"ttl_ms":15000,"remaining_ms":%d,"waited_ms":%d%s}`,
		remaining.Milliseconds(), waited.Milliseconds(), members))
}

// note keeps what is sent.
func note(to *[]string, step step) step {
	return func(r *http.Request) (*http.Response, error) {
		body, _ := io.ReadAll(r.Body)
		*to = append(*to, key(r)+" "+string(body))
		return step(r)
	}
}

// queue imitates a cluster's handling of one waiter: each attempt takes over from the previous one.
type queue struct {
	position int
	mu       sync.Mutex
	waiting  chan step
	result   step
	frozen   string // host
	sent     []string
}

func (q *queue) serve(r *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(r.Body)
	reply := make(chan step, 1)
	q.mu.Lock()
	q.sent = append(q.sent, key(r)+" "+string(body))
	switch {
	case r.URL.Host == q.frozen:
	case r.Method == http.MethodDelete:
		reply <- released
	case q.result != nil:
		reply <- q.result
	case !strings.Contains(string(body), "wait_ms"):
		q.settle(held)
		reply <- held
	default:
		q.settle(q.waitAgain())
		q.waiting = reply
	}
	q.mu.Unlock()
	select {
	case respond := <-reply:
		return respond(r)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func (q *queue) waitAgain() step {
	return say(409, problem("lease-held", 409, fmt.Sprint(`,"reason":"wait-again","queue_position":`, q.position)))
}

func (q *queue) settle(with step) {
	if q.waiting != nil {
		q.waiting <- with
		q.waiting = nil
	}
}

// at changes the queue after d.
func (q *queue) at(d time.Duration, change func()) {
	time.AfterFunc(d, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		change()
	})
}

func waitFor(d time.Duration) lease.AcquireRequest {
	return lease.AcquireRequest{Resource: "a/b", Holder: "A", Wait: d}
}

func TestWaitIsRefreshedUntilItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := new(queue)
		s := new(script).then(q.serve)
		_, err := newClient(t, s, client.Config{}).Acquire(t.Context(), waitFor(3*time.Second))
		if !errors.Is(err, lease.ErrLeaseHeld) || strings.Join(s.sent, ",") != "POST n1,POST n1,POST n1,POST n1" {
			t.Fatalf("%v after %v", err, s.sent)
		}
		key, _, _ := strings.Cut(q.sent[0], " ")
		for i, wait := range []string{`,"wait_ms":3000`, `,"wait_ms":2000`, `,"wait_ms":1000`, ``} {
			if want := key + ` {"holder":"A","ttl_ms":15000` + wait + `}`; q.sent[i] != want || key == "" {
				t.Errorf("attempt %d is %s, want %s", i, q.sent[i], want)
			}
		}
	})
}

func TestPlaceInAQueueExpiresWithoutRefreshes(t *testing.T) {
	for name, test := range map[string]struct {
		queue *queue
		key   string
		want  []int // wait_ms of the first attempts
	}{
		"at the front":              {&queue{}, "", []int{7000, 86400000, 7000, 7000}},
		"far back":                  {&queue{position: 2000}, "", []int{7000, 86400000, 25000, 25000}},
		"not with the caller's key": {&queue{}, "mine", []int{86400000, 86400000, 86400000}},
	} {
		bubble(t, name, func(t *testing.T) {
			q, r := test.queue, waitFor(client.WaitForever)
			r.Key.Text = test.key
			q.at(50500*time.Millisecond, func() { q.settle(q.waitAgain()) })
			q.at(time.Minute, func() { q.settle(granted); q.result = granted })
			_, err := newClient(t, new(script).then(q.serve), client.Config{}).Acquire(t.Context(), r)
			check(t, err)
			for i, want := range test.want {
				if !strings.HasSuffix(q.sent[i], fmt.Sprintf(`"wait_ms":%d}`, want)) {
					t.Errorf("attempt %d is %s, want a wait of %d ms", i, q.sent[i], want)
				}
			}
		})
	}
}

func TestWaitFindsGrantMadeWhileItsNodeIsFrozen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const freeze = time.Minute + time.Millisecond
		q := new(queue)
		q.at(freeze, func() { q.frozen, q.result = "n1", grantedAfter(freeze, 13*time.Second, `,"replayed":true`) })
		var disconnected atomic.Bool
		s := new(script).then(func(r *http.Request) (*http.Response, error) {
			resp, err := q.serve(r)
			disconnected.CompareAndSwap(false, errors.Is(err, context.Canceled))
			return resp, err
		})
		began := time.Now()
		g, err := newClient(t, s, client.Config{}).Acquire(t.Context(), waitFor(time.Hour))
		late, left := time.Since(began)-freeze, time.Until(g.Deadline)
		if err != nil || late > 1500*time.Millisecond || left != 13*time.Second {
			t.Errorf("%v; %v late, %v left", err, late, left)
		}
		time.Sleep(time.Hour)
		if disconnected.Load() {
			t.Error("an attempt was cancelled, which lets its node give up the grant")
		}
	})
}

// Far back in a queue refreshes are rare, so the grant may come long after its attempt began.
func TestLateGrantIsConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := &queue{position: 5000}
		q.at(20*time.Second, func() {
			q.settle(grantedAfter(time.Hour, 15*time.Second, ""))
			q.result = grantedAfter(time.Hour, 14*time.Second, `,"replayed":true`)
		})
		g, err := newClient(t, new(script).then(q.serve), client.Config{}).Acquire(t.Context(), waitFor(time.Hour))
		if err != nil || g.Replayed || time.Until(g.Deadline) != 14*time.Second || len(q.sent) != 3 {
			t.Errorf("%+v, %v; %v left after %q", g, err, time.Until(g.Deadline), q.sent)
		}
	})
}

func TestWaitSurvivesAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := new(queue)
		q.at(2500*time.Millisecond, func() { q.settle(cut); q.result = noLeader })
		q.at(time.Minute, func() { q.result = granted })
		r := waitFor(time.Hour)
		r.Key.Text = "mine"
		_, err := newClient(t, new(script).then(q.serve), client.Config{}).Acquire(t.Context(), r)
		if last := q.sent[len(q.sent)-1]; err != nil || !strings.HasPrefix(last, "mine ") {
			t.Errorf("%v; last attempt: %s", err, last)
		}
	})
}

func TestCancelledWaitIsWithdrawn(t *testing.T) {
	for name, test := range map[string]struct {
		result step
		want   error
		last   string
	}{
		"still queued":      {nil, lease.ErrLeaseHeld, "POST"},
		"granted meanwhile": {granted, lease.ErrLeaseLost, "DELETE"},
		"unreachable":       {notDialled, lease.ErrOutcomeUnknown, "POST"},
	} {
		bubble(t, name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			q := new(queue)
			q.at(time.Millisecond, func() { q.result = test.result; cancel() })
			s := new(script).then(q.serve)
			_, err := newClient(t, s, client.Config{}).Acquire(ctx, waitFor(time.Hour))
			last := s.sent[len(s.sent)-1]
			if !errors.Is(err, test.want) || !errors.Is(err, context.Canceled) || !strings.HasPrefix(last, test.last) {
				t.Errorf("%v after %v", err, s.sent)
			}
		})
	}
}

// A request with an idempotency key is retried after a lost response.
func TestKeyedIsRepeated(t *testing.T) {
	id := lease.SessionID{1}
	made := say(201, `{"session":"`+id.String()+`","holder":"A","ttl_ms":15000,"remaining_ms":15000,"leases":[]}`)
	for name, c := range map[string]struct {
		answer step
		call   func(ctx context.Context, c *client.Client) error
	}{
		"acquire": {granted, func(ctx context.Context, c *client.Client) error {
			_, err := c.Acquire(ctx, lease.AcquireRequest{Resource: "a/b", Holder: "A", Key: lease.Key{Text: "k"}})
			return err
		}},
		"revoke": {say(200, `{"revoked_token":7,"note":"n"}`), func(ctx context.Context, c *client.Client) error {
			_, err := c.Revoke(ctx, lease.RevokeRequest{Resource: "a/b", Token: 7, Reason: "r"})
			return err
		}},
		"start": {say(201, `{"name":"s","last":null,"frozen":false}`), func(ctx context.Context, c *client.Client) error {
			_, err := c.StartSequence(ctx, lease.StartRequest{Name: "s", Start: 1})
			return err
		}},
		"create": {made, func(ctx context.Context, c *client.Client) error {
			_, err := c.CreateSession(ctx, lease.CreateSessionRequest{Holder: "A"})
			return err
		}},
		"end": {say(200, `{"ended":true}`), func(ctx context.Context, c *client.Client) error {
			return c.EndSession(ctx, lease.EndSessionRequest{Session: id})
		}},
		"batch": {say(200, `{"results":[{"released":true,"status":200},{"type":"urn:highwater:problem:lease-lost","title":"t","status":410,"reason":"expired"}]}`), func(ctx context.Context, c *client.Client) error {
			all, err := c.Batch(ctx, lease.BatchRequest{Operations: []lease.Operation{
				{Release: &lease.ReleaseRequest{Resource: "a", Token: 1}},
				{Renew: &lease.RenewRequest{Resource: "a", Token: 1}},
			}})
			if err == nil && (len(all) != 2 || all[0].Err != nil || !errors.Is(all[1].Err, lease.ErrLeaseLost)) {
				err = fmt.Errorf("results %+v", all)
			}
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var sent []string
				drop := func(r *http.Request) (*http.Response, error) {
					if r.Body == nil {
						r.Body = http.NoBody
					}
					return note(&sent, cut)(r)
				}
				s := (&script{}).then(drop, func(r *http.Request) (*http.Response, error) {
					if r.Body == nil {
						r.Body = http.NoBody
					}
					return note(&sent, c.answer)(r)
				})
				if err := c.call(t.Context(), newClient(t, s, client.Config{})); err != nil {
					t.Fatal(err)
				}
				if len(sent) != 2 || sent[0] != sent[1] || sent[0][0] == ' ' {
					t.Errorf("sent %q", sent)
				}
			})
		})
	}
}

// key is the Idempotency-Key as it is on the wire, where the case of names means nothing.
func key(r *http.Request) string {
	for name, values := range r.Header {
		if strings.EqualFold(name, "Idempotency-Key") {
			return strings.Join(values, ",")
		}
	}
	return ""
}
