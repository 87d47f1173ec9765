package client_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// lobby imitates a cluster whose resources are all held, except "free". It records the holders of the waits.
type lobby struct {
	mu      sync.Mutex
	holders []string
	grant   chan struct{} // grants one wait
}

func (l *lobby) serve(r *http.Request) (*http.Response, error) {
	var body struct {
		Holder string
		Wait   int64 `json:"wait_ms"`
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		return nil, err
	}
	name := path.Base(r.URL.Path)
	grant := say(201, fmt.Sprintf(`{"resource":%q,"holder":"A","token":8,"ttl_ms":15000,"remaining_ms":15000}`, name))
	if name == "free" {
		return grant(r)
	} else if body.Wait == 0 {
		return held(r)
	}
	l.mu.Lock()
	if !slices.Contains(l.holders, body.Holder) {
		l.holders = append(l.holders, body.Holder)
	}
	l.mu.Unlock()
	select {
	case <-l.grant:
		return grant(r)
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// wait starts an acquire and lets it run until it blocks.
func wait(ctx context.Context, c *client.Client, resource, holder string, limit time.Duration) <-chan error {
	result := make(chan error, 1)
	go func() {
		_, err := c.Acquire(ctx, lease.AcquireRequest{Resource: resource, Holder: holder, Wait: limit})
		result <- err
	}()
	synctest.Wait()
	return result
}

func (l *lobby) grantOne() {
	l.grant <- struct{}{}
	synctest.Wait()
}

func TestWaitsBeyond32StayInTheProcessInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lobby{grant: make(chan struct{})}
		c := newClient(t, new(script).then(l.serve), client.Config{})
		var want []string
		for i := range 32 {
			want = append(want, strconv.Itoa(i))
			wait(t.Context(), c, "a", want[i], time.Hour)
		}
		quitting, quit := context.WithCancel(t.Context())
		quitter := wait(quitting, c, "a", "quitter", time.Hour)
		impatient := wait(t.Context(), c, "a", "impatient", time.Millisecond)
		wait(t.Context(), c, "a", "first", time.Hour)
		wait(t.Context(), c, "a", "second", client.WaitForever)
		last := wait(t.Context(), c, "a", "last", time.Hour)
		wait(t.Context(), c, "b", "other name", time.Hour)

		quit()
		wantError(t, <-quitter, context.Canceled)
		if err := <-impatient; err == nil || err.(*lease.Error).Holder != "B" {
			t.Errorf("a wait that timed out in the process does not name the holder: %v", err)
		}
		l.grantOne()
		l.grantOne()
		if want = append(want, "other name", "first", "second"); !slices.Equal(l.holders, want) {
			t.Errorf("waits at the cluster: %q, want %q", l.holders, want)
		}
		c.Close()
		wantError(t, <-last, client.ErrClosed)
	})
}

func TestNamesTakeTurnsWhenPlacesAreShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lobby{grant: make(chan struct{})}
		c := newClient(t, new(script).then(l.serve), client.Config{})
		c.LimitWaits(1)
		for _, holder := range []string{"a1", "a2", "a3", "b1", "b2"} {
			wait(t.Context(), c, holder[:1], holder, time.Hour)
		}
		check(t, <-wait(t.Context(), c, "free", "needs no place", time.Hour))
		for range 5 {
			l.grantOne()
		}
		if want := []string{"a1", "b1", "a2", "b2", "a3"}; !slices.Equal(l.holders, want) {
			t.Errorf("waits at the cluster: %q, want %q", l.holders, want)
		}
	})
}

func TestLongLineLeavesPlacesForOtherNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lobby{grant: make(chan struct{})}
		c := newClient(t, new(script).then(l.serve), client.Config{})
		c.LimitWaits(4)
		for _, holder := range []string{"a1", "a2", "a3", "a4", "a5", "b1"} {
			wait(t.Context(), c, holder[:1], holder, time.Hour)
		}
		if want := []string{"a1", "a2", "a3", "b1"}; !slices.Equal(l.holders, want) {
			t.Errorf("waits at the cluster: %q, want %q", l.holders, want)
		}
	})
}

func TestCancelledPollReleasesItsGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent []string
		s := byMethod(new(script).then(note(&sent, hang), note(&sent, granted)), renewed, released)
		c := newClient(t, s, client.Config{})
		c.LimitWaits(0)
		ctx, cancel := context.WithCancel(t.Context())
		result := wait(ctx, c, "a/b", "A", time.Hour)
		cancel()
		wantError(t, <-result, context.Canceled)
		if len(sent) != 2 || sent[0] != sent[1] || s.count("DELETE") != 1 {
			t.Errorf("want a replay and a release: %q, %q", sent, s.sent)
		}
	})
}
