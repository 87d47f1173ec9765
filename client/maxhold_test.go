package client_test

import (
	"context"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

func holdAtMost(t *testing.T, s *script, config client.Config, limit time.Duration) *client.Held {
	t.Helper()
	r := lease.AcquireRequest{Resource: "a/b", Holder: "A", TTL: shortTTL, Wait: time.Hour, MaxHold: limit}
	h, err := newClient(t, s, config).Hold(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestMaxHoldCountsFromTheGrantAndStopsRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 10 * time.Second
		events := make(chan client.Event, 1)
		s := new(script).then(after(300*time.Millisecond, healthy), healthy)
		h := holdAtMost(t, s, client.Config{Listener: func(e client.Event) { events <- e }}, limit)
		granted := time.Now()
		<-h.Context().Done()
		wantCause(h.Context(), t, lease.ErrLeaseLost)
		wantCause(h.Context(), t, client.ErrMaxHold)
		if cause := context.Cause(h.Context()); time.Since(granted) != limit || !strings.Contains(cause.Error(), "MaxHold") {
			t.Errorf("lost after %v with %v, want %v and the name of the limit", time.Since(granted), cause, limit)
		}
		if e := <-events; e.Kind != client.EventLoss {
			t.Errorf("got the event %v, want a loss", e)
		}
		renewals := s.count("PUT")
		time.Sleep(time.Minute)
		if s.count("PUT") != renewals || s.count("DELETE") != 0 || h.Close() != nil || s.count("DELETE") != 1 {
			t.Errorf("sent %v, want %d renewals, and a release only by Close", s.sent, renewals)
		}
	})
}

func TestProgressRestartsMaxHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 10 * time.Second
		h := holdAtMost(t, new(script).then(healthy), client.Config{}, limit)
		for range 5 {
			time.Sleep(limit - time.Millisecond)
			h.Progress()
		}
		latest := time.Now()
		<-h.Context().Done()
		if time.Since(latest) != limit {
			t.Errorf("lost %v after the latest progress, want %v", time.Since(latest), limit)
		}
	})
}

func TestProgressDoesNotHideALimitThatHasPassedUnnoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(script).then(lasting(time.Hour, time.Hour))
		h := holdAtMost(t, s, client.Config{}, time.Minute)
		synctest.Wait()
		s.suspended.Store(int64(time.Minute))
		h.Progress()
		wantCause(h.Context(), t, lease.ErrLeaseLost)
	})
}

func TestLeaderWithoutProgressStepsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		election := newClient(t, new(script).then(healthy), client.Config{}).Election("a/b")
		leader, err := election.Campaign(t.Context(), client.Candidate{ID: "A", TTL: shortTTL, MaxHold: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute - time.Second)
		leader.Progress()
		time.Sleep(time.Minute - time.Second)
		wantCause(leader.Context(), t, nil)
		time.Sleep(time.Second)
		wantCause(leader.Context(), t, lease.ErrLeaseLost)
	})
}

func TestMaxHoldCountsSuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(script).then(lasting(time.Hour, time.Hour))
		h := holdAtMost(t, s, client.Config{}, time.Minute)
		synctest.Wait()
		s.suspended.Store(int64(time.Minute))
		wantCause(h.Context(), t, lease.ErrLeaseLost)
	})
}

func TestLongestMaxHoldDoesNotOverflow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := holdAtMost(t, new(script).then(healthy), client.Config{}, math.MaxInt64)
		time.Sleep(time.Minute)
		wantCause(h.Context(), t, nil)
	})
}

func TestMaxHoldThatEndsASealDoesNotQueueAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := new(script).then(healthy)
		_, err := newClient(t, s, client.Config{}).Hold(t.Context(), lease.AcquireRequest{
			Resource: "a/b", Holder: "A", TTL: shortTTL, Wait: time.Hour, MaxHold: time.Second,
			Seal: fence.SealFunc(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }),
		})
		wantError(t, err, lease.ErrNoLeader)
		if !strings.Contains(err.Error(), "MaxHold") || s.count("POST") != 1 || s.count("DELETE") != 1 {
			t.Errorf("Hold returned %v after %v, want the limit's name, one acquire and its release", err, s.sent)
		}
	})
}
