package load

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// simulated is a service that takes a millisecond per grant. Unlike a real one, it can be made to misbehave.
type simulated struct {
	grants atomic.Int64
	token  func(grant int64) (int64, error)
}

func (s *simulated) Next(context.Context, string) (int64, error) {
	time.Sleep(time.Millisecond)
	return s.token(s.grants.Add(1))
}

func (s *simulated) Acquire(ctx context.Context, name string) (Lease, error) {
	token, err := s.Next(ctx, name)
	return Lease{name, token}, err
}

func (s *simulated) Wait(ctx context.Context, name string) (Lease, error) {
	return s.Acquire(ctx, name)
}
func (*simulated) Renew(context.Context, Lease) error   { return nil }
func (*simulated) Release(context.Context, Lease) error { return nil }
func (*simulated) Close()                               {}

func simulate(token func(grant int64) (int64, error)) []Client {
	return []Client{&simulated{token: token}}
}

func near[T ~int64 | float64](got, want T) bool { return got > want*99/100 && got < want*101/100 }

func TestMeasureCountsOnlyItsInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Start(t.Context(), Cycle, 4, simulate(func(n int64) (int64, error) { return n, nil }))
		time.Sleep(time.Second)
		s := r.Measure(2 * time.Second)
		if err := r.Stop(); err != nil || !near(s.Rate, 4000) || !near(s.P99, time.Millisecond) {
			t.Errorf("got %+v, %v; want 4,000/s at 1 ms", s, err)
		}
	})
}

func TestOneFaultFailsTheRun(t *testing.T) {
	for name, work := range map[string]Workload{"cycle": Cycle, "sequence": Sequence, "handover": Handover} {
		for want, fault := range map[string]struct {
			token int64
			err   error
		}{"9 after 9": {9, nil}, "3 after 9": {3, nil}, "refused": {10, errors.New("refused")}} {
			synctest.Test(t, func(t *testing.T) {
				r := Start(t.Context(), work, 1, simulate(func(n int64) (int64, error) {
					if n == 10 {
						return fault.token, fault.err
					}
					return n, nil
				}))
				r.Measure(time.Second)
				if err := r.Stop(); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%s: got %v, want %q", name, err, want)
				}
			})
		}
	}
}

func TestSilenceFailsTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := Start(t.Context(), Cycle, 1, simulate(func(n int64) (int64, error) {
			<-t.Context().Done()
			return n, nil
		}))
		r.Measure(time.Second)
		if err := r.Stop(); !errors.Is(err, errSilent) {
			t.Errorf("got %v, want %v", err, errSilent)
		}
	})
}

func TestOutageIgnoresStartupAndGrantsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clients := simulate(func(n int64) (int64, error) {
			switch n {
			case 1:
				time.Sleep(3 * time.Second)
			case 13: // the fault occurs during the twelfth
				time.Sleep(time.Second)
			}
			return n, nil
		})
		gap, err := Outage(t.Context(), clients, 10500*time.Microsecond, Fault{Inject: func() {}})
		if err != nil || !near(gap, time.Second) {
			t.Errorf("got %v, %v; want 1s", gap, err)
		}
	})
}

func TestAlignedRateOfSlowOperationsIsExact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const each = 300 * time.Millisecond
		r := Start(t.Context(), func(_ context.Context, r *Run, _ Client) error {
			return r.repeat(func(int) error {
				time.Sleep(each)
				return nil
			})
		}, 1, []Client{nil})
		r.Settle(time.Millisecond, 2)
		if got := r.completed.Load(); got != 2 {
			t.Errorf("settled after %d operations, want 2", got)
		}
		sample := r.MeasureAligned(time.Second)
		if err := r.Stop(); err != nil || !near(time.Duration(float64(time.Second)/sample.Rate), each) {
			t.Errorf("got %+v, %v; want one operation in %v", sample, err, each)
		}
	})
}

// deaf loses every request that is sent during an outage, as a follower does that forwards to a dead leader.
type deaf struct {
	*simulated
	until *atomic.Pointer[time.Time]
}

func (d deaf) Acquire(ctx context.Context, name string) (Lease, error) {
	if until := d.until.Load(); until != nil && time.Now().Before(*until) {
		<-ctx.Done()
		return Lease{}, ctx.Err()
	}
	return d.simulated.Acquire(ctx, name)
}

func TestOutageIsNotRoundedUpToTheAttemptLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const outage = 5*attemptLimit + 10*time.Millisecond
		c := deaf{&simulated{token: func(n int64) (int64, error) { return n, nil }}, new(atomic.Pointer[time.Time])}
		gap, err := Outage(t.Context(), slices.Repeat([]Client{c}, 64), 10*time.Millisecond, Fault{Inject: func() {
			c.until.Store(new(time.Now().Add(outage)))
		}})
		if err != nil || gap < outage || gap > outage+attemptLimit/2 {
			t.Errorf("got %v, %v; want about %v", gap, err, outage)
		}
	})
}

func TestQuantilesAreWithinOnePercent(t *testing.T) {
	var h histogram
	for i := range time.Duration(1000) {
		h.add((i + 1) * time.Millisecond)
	}
	if p50, p99 := h.quantile(0.5), h.quantile(0.99); !near(p50, time.Second/2) || !near(p99, 990*time.Millisecond) {
		t.Errorf("p50 is %v and p99 is %v", p50, p99)
	}
}
