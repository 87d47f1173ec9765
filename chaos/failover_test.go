package chaos

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/lease"
)

// users acquire and release their own leases through all endpoints, with the Go client's retries, until the context is
// cancelled. They record the longest time without a success.
type users struct {
	all sync.WaitGroup

	mu    sync.Mutex
	count int
	last  time.Time
	gap   time.Duration
}

func startUsers(ctx context.Context, b *testing.B, c *Cluster, n int) *users {
	b.Helper()
	u := &users{last: time.Now()}
	for i := range n {
		endpoints := c.Endpoints()
		cl, err := client.New(client.Config{Endpoints: append(endpoints[i%len(endpoints):], endpoints[:i%len(endpoints)]...)})
		must(b, err)
		u.all.Go(func() {
			for ctx.Err() == nil {
				name := fmt.Sprint("user/", i)
				l, err := cl.Acquire(ctx, lease.AcquireRequest{Resource: name, Holder: name, TTL: time.Minute})
				if err != nil {
					continue
				}
				u.success()
				if err := cl.Release(ctx, lease.ReleaseRequest{Resource: name, Token: l.Token}); err == nil {
					u.success()
				}
			}
		})
	}
	return u
}

func (u *users) success() {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := time.Now()
	u.gap = max(u.gap, now.Sub(u.last))
	u.count, u.last = u.count+1, now
}

// since returns the number of successes and the longest gap since the last call.
func (u *users) since() (count int, gap time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	count, gap = u.count, u.gap
	u.count, u.gap = 0, 0
	return count, gap
}

// BenchmarkFailover kills the leader under 16 clients, and measures from the last success before to the first after.
func BenchmarkFailover(b *testing.B) {
	c := startCluster(b, ClusterConfig{})
	ctx, stop := context.WithCancel(b.Context())
	u := startUsers(ctx, b, c, 16)
	var gaps []time.Duration
	for range b.N {
		old := awaitLeader(b, c, -1)
		time.Sleep(time.Second) // of normal operation
		u.since()
		must(b, c.Kill(old))
		awaitLeader(b, c, old)
		time.Sleep(time.Second)
		_, gap := u.since()
		gaps = append(gaps, gap)
		must(b, c.Start(old))
		awaitReady(b, c, old)
	}
	stop()
	u.all.Wait()
	slices.Sort(gaps)
	b.Logf("gaps: %v", gaps)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(gaps[len(gaps)/2].Milliseconds()), "median-ms")
	b.ReportMetric(float64(gaps[len(gaps)-1].Milliseconds()), "worst-ms")
}
