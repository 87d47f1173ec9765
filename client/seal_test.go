package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/sealing"
)

func TestStuckSealEndsAndReleasesTheLease(t *testing.T) {
	for name, test := range map[string]struct {
		wait, cancelAt, ends time.Duration
		want                 error
	}{
		"without a wait": {0, time.Hour, time.Minute, context.DeadlineExceeded},
		"long wait":      {5 * time.Minute, time.Hour, 5 * time.Minute, context.DeadlineExceeded},
		"endless wait":   {client.WaitForever, time.Hour, time.Minute, context.DeadlineExceeded},
		"cancelled":      {time.Hour, time.Second, time.Second, context.Canceled},
	} {
		bubble(t, name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(test.cancelAt, cancel)
			s, r, began := new(script).then(defaultLease), waitFor(test.wait), time.Now()
			r.Seal = fence.SealFunc(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() })
			_, err := newClient(t, s, client.Config{}).Hold(ctx, r)
			wantError(t, err, test.want)
			if time.Since(began) != test.ends || s.count("DELETE") != 1 {
				t.Errorf("%d releases after %v, want 1 after %v", s.count("DELETE"), time.Since(began), test.ends)
			}
		})
	}
}

func TestSealWithItsOwnLimitCanOutlastAMinute(t *testing.T) {
	bubble(t, "two minutes", func(t *testing.T) {
		r := waitFor(0)
		r.Seal = sealing.SelfLimited(func(ctx context.Context) error { time.Sleep(2 * time.Minute); return ctx.Err() })
		held, err := newClient(t, new(script).then(defaultLease), client.Config{}).Hold(t.Context(), r)
		if err != nil {
			t.Fatalf("Hold returned %v, want a sealed lease", err)
		}
		held.Close()
	})
}
