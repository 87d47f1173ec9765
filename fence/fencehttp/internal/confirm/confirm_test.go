package confirm

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/highwater/highwater/lease"
)

const ttl = 15 * time.Second

// cluster has granted every resource to one token. Its responses take delay to arrive.
type cluster struct {
	*Cache
	t     *testing.T
	token atomic.Int64
}

func withCluster(t *testing.T, delay time.Duration, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t}
		c.token.Store(1)
		c.Cache = New(t.Context(), func(ctx context.Context, _ string) (lease.Lease, error) {
			token := lease.Token(c.token.Load())
			select {
			case <-time.After(delay):
			case <-ctx.Done():
				return lease.Lease{}, ctx.Err()
			}
			if token == 0 {
				return lease.Lease{}, lease.ErrNotHeld
			}
			return lease.Lease{Token: token, Remaining: ttl}, nil
		})
		test(t, c)
	})
}

func (c *cluster) want(resource string, token lease.Token, want bool) {
	c.t.Helper()
	if got, err := c.Holds(c.t.Context(), resource, token); got != want || err != nil {
		c.t.Errorf("Holds(%s, %d) = %v, %v; want %v", resource, token, got, err, want)
	}
}

func TestOneReadLastsUntilTheLeasesEarliestEnd(t *testing.T) {
	withCluster(t, time.Second, func(t *testing.T, c *cluster) {
		var writers sync.WaitGroup
		for range 50 {
			writers.Go(func() { c.want("a", 1, true) })
		}
		writers.Wait()
		c.token.Store(0)
		time.Sleep(ttl - time.Second - 1)
		c.want("a", 1, true)
		if got := c.Stats().Reads; got != 1 {
			t.Errorf("Reads = %d, want 1", got)
		}
		time.Sleep(time.Nanosecond)
		c.want("a", 1, false)
	})
}

func TestRestoredLeaseIsNotConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, Cache: New(t.Context(), func(context.Context, string) (lease.Lease, error) {
			return lease.Lease{Token: 1, Remaining: ttl, Restored: true}, nil
		})}
		c.want("a", 1, false)
		c.want("a", 1, false) // nor is it remembered
	})
}

func TestReadFromBeforeAGrantDoesNotRefuseIt(t *testing.T) {
	withCluster(t, time.Second, func(t *testing.T, c *cluster) {
		go c.want("a", 1, true)
		synctest.Wait()
		c.token.Store(2)
		c.want("a", 2, true)
		c.want("a", 1, false)
	})
}

func TestAnyReadEndsTheConfirmationOfAReleasedLease(t *testing.T) {
	withCluster(t, 0, func(t *testing.T, c *cluster) {
		c.want("a", 1, true)
		c.token.Store(0)
		c.want("a", 2, false)
		c.want("a", 1, false)
	})
}

func TestCancelledRequestDoesNotFailThoseThatShareItsRead(t *testing.T) {
	withCluster(t, 8*time.Second, func(t *testing.T, c *cluster) {
		ctx, cancel := context.WithTimeout(t.Context(), 7*time.Second)
		defer cancel()
		go c.Holds(ctx, "a", 1)
		synctest.Wait()
		c.want("a", 1, true)
	})
}

func TestSilentClusterDelaysARequestByAtMostMaxWait(t *testing.T) {
	withCluster(t, time.Hour, func(t *testing.T, c *cluster) {
		go c.Holds(t.Context(), "a", 1)
		synctest.Wait()
		began := time.Now()
		if got, err := c.Holds(t.Context(), "a", 1); got || err == nil || time.Since(began) != maxWait || c.Stats().Failures != 1 {
			t.Errorf("Holds = %v, %v after %v, with %+v; want one failure, after %v", got, err, time.Since(began), c.Stats(), maxWait)
		}
	})
}

func TestRejectedWritersCauseFewReadsAndDoNotStarveAHolder(t *testing.T) {
	for resources, perSecond := range map[int]float64{1: 10, 200: 320} {
		withCluster(t, time.Millisecond, func(t *testing.T, c *cluster) {
			began := time.Now()
			var writers sync.WaitGroup
			for i := range 200 {
				writers.Go(func() {
					for range 5 {
						c.want(fmt.Sprint(i%resources), lease.MaxToken, false)
					}
				})
			}
			synctest.Wait()
			c.want("0", 1, true)
			writers.Wait()
			if got := float64(c.Stats().Reads) / time.Since(began).Seconds(); got > perSecond {
				t.Errorf("%d resources had %.0f reads a second, want at most %.0f", resources, got, perSecond)
			}
		})
	}
}

func TestFullCacheDropsExpiredLeasesFirst(t *testing.T) {
	withCluster(t, 0, func(t *testing.T, c *cluster) {
		for i := range 2 * maxCached {
			c.record(fmt.Sprint(i), confirmation{1, time.Now().Add(ttl)}, nil)
		}
		if len(c.leases) != maxCached {
			t.Errorf("the cache has %d leases, want %d", len(c.leases), maxCached)
		}
		time.Sleep(ttl)
		c.want("a", 1, true)
		if len(c.leases) != 1 {
			t.Errorf("the cache has %d leases after all but one expired, want 1", len(c.leases))
		}
	})
}
