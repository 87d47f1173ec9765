package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// disk imitates group commit: a request waits for the fsync in progress, and then for its own.
type disk struct {
	fsync atomic.Int64 // nanoseconds

	mu         sync.Mutex
	open, peak map[string]int // requests, by host
}

func newDisk() *disk {
	d := &disk{open: map[string]int{}, peak: map[string]int{}}
	d.takes(time.Millisecond)
	return d
}

func (d *disk) takes(fsync time.Duration) { d.fsync.Store(int64(fsync)) }

func (d *disk) commits(result step) step {
	return func(r *http.Request) (*http.Response, error) {
		d.count(r.URL.Host, 1)
		defer d.count(r.URL.Host, -1)
		fsync := d.fsync.Load()
		return after(time.Duration(2*fsync-time.Now().UnixNano()%fsync), byRoute(each(result), result))(r)
	}
}

func (d *disk) count(host string, n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.open[host] += n
	d.peak[host] = max(d.peak[host], d.open[host])
}

// connections returns how many the client has needed.
func (d *disk) connections() (n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, peak := range d.peak {
		n += peak
	}
	return n
}

var defaultLease = lasting(lease.DefaultTTL, lease.DefaultTTL)

func TestTwoThousandLeasesSurviveOnFewConnections(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	for _, fault := range testkit.First(t, 1, []string{"slow disk and killed node", "slow disk"}) {
		for _, gap := range testkit.First(t, 1, []time.Duration{2 * time.Millisecond, 0}) {
			bubble(t, fmt.Sprint(fault, ", acquired ", gap, " apart"), func(t *testing.T) {
				d, trouble := newDisk(), time.Now().Add(5*time.Second)
				c := newClient(t, new(script).then(func(r *http.Request) (*http.Response, error) {
					if fault != "slow disk" && r.URL.Host == "n1" && time.Now().After(trouble) {
						return notDialled(r)
					}
					return d.commits(defaultLease)(r)
				}), client.Config{ForceBatching: true})
				held := make([]*client.Held, 2000)
				concurrently(len(held), func(i int) {
					time.Sleep(time.Duration(i) * gap)
					var err error
					held[i], err = c.Hold(t.Context(), waitFor(0))
					wantError(t, err, nil)
				})
				d.mu.Lock()
				clear(d.peak) // the scheduler decides how a burst of acquires is batched
				d.mu.Unlock()
				time.Sleep(time.Until(trouble))
				d.takes(lease.DefaultTTL / 8) // so a commit takes up to a quarter of the TTL
				time.Sleep(lease.DefaultTTL)
				for _, h := range held {
					check(t, context.Cause(h.Context()))
				}
				t.Log(d.connections(), "connections")
				if d.connections() > 64 {
					t.Error("want at most 64")
				}
				check(t, c.Close())
				time.Sleep(time.Minute) // abandoned attempts end
			})
		}
	}
}

func TestSlowClusterGetsFewExtraRequests(t *testing.T) {
	for _, fsync := range []time.Duration{600 * time.Millisecond, 1500 * time.Millisecond} {
		bubble(t, fsync.String(), func(t *testing.T) {
			d := newDisk()
			d.takes(fsync)
			s := new(script).then(d.commits(defaultLease))
			c, made := newClient(t, s, client.Config{}), 0
			for began := time.Now(); time.Since(began) < 20*time.Second; made += 2 {
				check(t, calls["acquire"](t.Context(), c))
				check(t, calls["release"](t.Context(), c))
				time.Sleep(time.Second)
			}
			if sent := s.count("POST") + s.count("DELETE"); 2*sent > 3*made {
				t.Errorf("%d requests for %d calls, want at most 1.5 each", sent, made)
			}
		})
	}
}

func TestSlowRenewalsAreNotDuplicated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var latency, duplicates atomic.Int64
		s := new(script).then(func(r *http.Request) (*http.Response, error) {
			response, err := after(time.Duration(latency.Load()), byRoute(each(defaultLease), defaultLease))(r)
			if err != nil { // abandoned, because another request was faster
				duplicates.Add(1)
			}
			return response, err
		})
		c := batching(t, s, client.Config{})
		held := make([]*client.Held, 40)
		concurrently(len(held), func(i int) {
			var err error
			held[i], err = c.Hold(t.Context(), waitFor(0))
			wantError(t, err, nil)
		})
		latency.Store(int64(2 * time.Second))
		time.Sleep(lease.DefaultTTL) // the client learns the latency
		duplicates.Store(0)
		time.Sleep(lease.DefaultTTL)
		if n := duplicates.Load(); n > 0 {
			t.Errorf("%d renewals were duplicated, want none", n)
		}
		for _, h := range held {
			check(t, context.Cause(h.Context()))
		}
		check(t, c.Close())
		time.Sleep(time.Minute) // abandoned attempts end
	})
}

func TestOnlyCallsThatCannotFinishAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk()
		c := newClient(t, new(script).then(d.commits(taken)), client.Config{ForceBatching: true})
		// run makes 70 calls a second for 5 s.
		run := func(timeout time.Duration) (int64, int64) {
			var succeeded, refused atomic.Int64
			concurrently(350, func(i int) {
				time.Sleep(time.Duration(i) * time.Second / 70)
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				err := calls["next"](ctx, c)
				if err == nil {
					succeeded.Add(1)
					return
				}
				wantError(t, err, context.DeadlineExceeded)
				if errors.Is(err, lease.ErrNoLeader) {
					refused.Add(1)
				}
			})
			return succeeded.Load(), refused.Load()
		}
		d.takes(600 * time.Millisecond)
		if n, _ := run(4 * time.Second); n != 350 {
			t.Errorf("%d calls with enough time succeeded, want all", n)
		}
		if _, n := run(300 * time.Millisecond); n < 335 {
			t.Errorf("%d hopeless calls were refused, want all but the probes", n)
		}
		d.takes(time.Millisecond)
		if n, _ := run(300 * time.Millisecond); n < 315 {
			t.Errorf("%d calls succeeded after the recovery, want all but the first half second's", n)
		}
	})
}

func TestOverloadDoesNotSplitRenewals(t *testing.T) {
	for name, refusal := range map[string]step{"node": busy, "proxy": say(429, "", "Retry-After", "1")} {
		bubble(t, name, func(t *testing.T) {
			s := new(script).then(refusal)
			c := batching(t, s, client.Config{RetryFor: time.Millisecond})
			concurrently(20, func(int) { _ = calls["renew"](t.Context(), c) })
			if s.count("POST") == 0 || s.count("PUT") > 0 {
				t.Errorf("sent %v, want only batches", s.sent)
			}
		})
	}
}

func TestWaitSkipsAFullNode(t *testing.T) {
	_, err := newClient(t, new(script).then(busy, granted), client.Config{}).Acquire(t.Context(), waitFor(time.Hour))
	check(t, err)
}
