package client_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// byMethod responds to acquires with the steps in order, to renewals with renew, and to releases with release.
func byMethod(acquires *script, renew, release step) *script {
	return new(script).then(func(r *http.Request) (*http.Response, error) {
		return map[string]step{"POST": acquires.RoundTrip, "PUT": renew, "DELETE": release}[r.Method](r)
	})
}

func TestWaitContinuesIfItsGrantEndedUnused(t *testing.T) {
	expired := grantedAfter(0, 0, "")
	for name, first := range map[string][]step{
		"lost":              {lost},
		"expired":           {expired},
		"dropped as waiter": {held, held},
	} {
		for call, acquire := range map[string]func(context.Context, *client.Client) error{
			"Hold": func(ctx context.Context, c *client.Client) error {
				_, err := c.Hold(ctx, waitFor(5*time.Second))
				return err
			},
			"Acquire": func(ctx context.Context, c *client.Client) error {
				_, err := c.Acquire(ctx, waitFor(5*time.Second))
				return err
			},
		} {
			bubble(t, name+"/"+call, func(t *testing.T) {
				var sent []string
				acquires := new(script).then(note(&sent, after(time.Second/2, first[0]))).then(first[1:]...)
				acquires.then(note(&sent, granted))
				check(t, acquire(t.Context(), newClient(t, byMethod(acquires, lost, released), client.Config{})))
				key, _, _ := strings.Cut(sent[0], " ")
				if again := sent[1]; strings.HasPrefix(again, key) || !strings.Contains(again, `"wait_ms":4500`) {
					t.Errorf("want a new key and the rest of the wait: %q", sent)
				}
			})
		}
	}
}

func TestDroppedWaiterOutlastsAnOverload(t *testing.T) {
	bubble(t, "too busy", func(t *testing.T) {
		busy := say(429, problem("too-busy", 429, ""))
		s := new(script).then(held, busy, busy, busy, granted)
		_, err := newClient(t, s, client.Config{}).Acquire(t.Context(), waitFor(time.Hour))
		check(t, err)
	})
}

func TestHoldReportsNoLossBeforeWorkHasStarted(t *testing.T) {
	for name, test := range map[string]struct {
		wait time.Duration
		key  string
		last step
		want error
	}{
		"the limit passes":     {time.Second / 4, "", held, lease.ErrLeaseHeld},
		"every grant is lost":  {time.Minute, "", lost, lease.ErrNoLeader},
		"there is no wait":     {0, "", granted, lease.ErrNoLeader},
		"the next is refused":  {time.Hour, "", forbidden, &lease.Error{Code: lease.CodeForbidden}},
		"except with a replay": {time.Hour, "mine", granted, lease.ErrLeaseLost},
	} {
		bubble(t, name, func(t *testing.T) {
			r := waitFor(test.wait)
			r.Key.Text = test.key
			c := newClient(t, new(script).then(after(time.Second/3, lost), test.last), client.Config{})
			_, err := c.Hold(t.Context(), r)
			if !errors.Is(err, test.want) || errors.Is(err, lease.ErrLeaseLost) != (test.key != "") {
				t.Errorf("err = %v, want %v", err, test.want)
			}
		})
	}
}

func TestUnlimitedWaitOutlastsALongOutage(t *testing.T) {
	bubble(t, "with one key", func(t *testing.T) {
		var sent []string
		outage := time.Now().Add(testkit.ByTier(t, time.Hour, time.Hour, 25*time.Hour))
		s := new(script).then(note(&sent, func(r *http.Request) (*http.Response, error) {
			if time.Now().Before(outage) {
				return say(503, problem("no-leader", 503, `,"applied":"no"`), "Retry-After", "600")(r)
			}
			return granted(r)
		}))
		_, err := newClient(t, s, client.Config{}).Acquire(t.Context(), waitFor(client.WaitForever))
		key, _, _ := strings.Cut(sent[0], " ")
		if last := sent[len(sent)-1]; err != nil || !strings.HasPrefix(last, key) || !strings.Contains(last, `"wait_ms":86400000`) {
			t.Errorf("Acquire returned %v after sending %s and at last %s, want one key and a full wait", err, sent[0], last)
		}
	})
}

func TestHoldSealsBeforeItReturns(t *testing.T) {
	stale, busy := &fence.StaleTokenError{Resource: "a/b", Token: 8, HighWater: 9}, &fence.BusyError{}
	down := errors.New("connection refused")
	for name, test := range map[string]struct {
		seals              []error // the last one repeats
		release            step
		want               error
		acquires, releases int
	}{
		"at once":                 {[]error{nil}, released, nil, 1, 0},
		"after an older write":    {[]error{busy, busy, nil}, released, nil, 1, 0},
		"after a takeover":        {[]error{stale, nil}, lost, nil, 2, 1},
		"the guard stays busy":    {[]error{busy}, released, fence.ErrBusy, 1, 1},
		"the guard is down":       {[]error{down}, released, down, 1, 1},
		"the mark is above ours ": {[]error{stale}, released, fence.ErrFenced, 1, 1},
	} {
		bubble(t, name, func(t *testing.T) {
			s, r, seals := byMethod(new(script).then(granted), renewed, test.release), waitFor(time.Minute), 0
			r.Seal = fence.SealFunc(func(ctx context.Context) error {
				if tokens := fence.Tokens(ctx); len(tokens) != 1 || tokens[0].Number != 8 {
					t.Errorf("sealed %v", tokens)
				}
				seals++
				return test.seals[min(seals, len(test.seals))-1]
			})
			h, err := newClient(t, s, client.Config{}).Hold(t.Context(), r)
			if !errors.Is(err, test.want) || (h == nil) == (err == nil) || seals < len(test.seals) {
				t.Errorf("%v after %d seals, want %v", err, seals, test.want)
			}
			if s.count("POST") != test.acquires || s.count("DELETE") != test.releases {
				t.Errorf("sent %v", s.sent)
			}
		})
	}
}

func TestCampaignQueuesAgainIfItsLeaseEndsDuringTheSeal(t *testing.T) {
	bubble(t, "revoked", func(t *testing.T) {
		s, seals := byMethod(new(script).then(granted), lost, lost), 0
		guard := fence.SealFunc(func(ctx context.Context) error {
			seals++
			if seals == 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		election := newClient(t, s, client.Config{}).Election("a/b")
		if _, err := election.Campaign(t.Context(), client.Candidate{ID: "A", Seal: guard}); err != nil || seals != 2 {
			t.Errorf("%v after %d seals", err, seals)
		}
	})
}

func TestSealIsNeverIgnored(t *testing.T) {
	s, r := new(script).then(granted), waitFor(0)
	r.Seal = fence.SealFunc(func(context.Context) error { return nil })
	c := newClient(t, s, client.Config{})
	_, err := c.Acquire(t.Context(), r)
	wantError(t, err, &lease.Error{Code: lease.CodeBadRequest})
	_, err = c.Batch(t.Context(), lease.BatchRequest{Operations: []lease.Operation{{Acquire: &r}}})
	wantError(t, err, &lease.Error{Code: lease.CodeBadRequest})
	s.wantRequests(t, 0)
}
