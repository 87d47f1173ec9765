package costs

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

// atOnce returns a function that runs job on all hosts together, each time for a new run.
func atOnce(hosts int, job func(run string) error) func() error {
	return func() error {
		var all sync.WaitGroup
		run, errs := fmt.Sprint(time.Now().UnixNano()), make([]error, hosts)
		for i := range hosts {
			all.Go(func() { errs[i] = job(run) })
		}
		all.Wait()
		return errors.Join(errs...)
	}
}

func endpoints(c *clustertest.Cluster) []string {
	return []string{"HIGHWATER_ENDPOINTS=" + strings.Join(c.Endpoints(), ",")}
}

// BenchmarkCostOnce measures the time until all hosts have finished a run whose work is empty. The baseline is that each
// waits for the lease and releases it, which for the command is the last release's lock. A library's hosts share a client.
func BenchmarkCostOnce(b *testing.B) {
	c, source := clustertest.Start(b, clustertest.Config{Nodes: 3}), checkout(b)
	compare := func(b *testing.B, sides func(hosts int) (hold, once func() error)) {
		for _, hosts := range []int{3, 30} {
			b.Run(fmt.Sprint(hosts, " hosts"), func(b *testing.B) {
				hold, once := sides(hosts)
				cost.Compare(b, 1, hold, once)
			})
		}
	}
	b.Run("lock", func(b *testing.B) {
		released, current := testbin.ReleasedAt(b, testbin.Latest()), testbin.Current(b)
		lock := func(args ...string) error {
			if out, err := testbin.Command(b, endpoints(c), append(args, "--wait", "1m", "true")...).CombinedOutput(); err != nil {
				return fmt.Errorf("%v: %w: %s", args, err, out)
			}
			return nil
		}
		compare(b, func(hosts int) (_, _ func() error) {
			return atOnce(hosts, func(string) error { return lock(released, "lock", "job") }),
				atOnce(hosts, func(run string) error { return lock(current, "lock", "job", "--once", run) })
		})
	})
	b.Run("Go", func(b *testing.B) {
		shared, request := c.Client(), lease.AcquireRequest{Resource: "job", Holder: "host", TTL: time.Minute, Wait: time.Minute}
		hold := func(string) error {
			held, err := shared.Hold(b.Context(), request)
			if err != nil {
				return err
			}
			return held.Close()
		}
		once := func(run string) error {
			_, err := shared.RunOnce(b.Context(), request, run, func(*client.Held) error { return nil })
			return err
		}
		compare(b, func(hosts int) (_, _ func() error) { return atOnce(hosts, hold), atOnce(hosts, once) })
	})
	for _, language := range []string{"Python", "TypeScript", "Java"} {
		b.Run(language, func(b *testing.B) {
			w := startWorker(b, endpoints(c), source.command(b, language, "once")...)
			compare(b, func(hosts int) (_, _ func() error) { return w.does("hold", hosts), w.does("once", hosts) })
		})
	}
}
