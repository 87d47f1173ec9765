package scenarios

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/lease"
)

// BenchmarkWaitsWithACPULimit starts 1,500 waits for different names at once, in a process that holds 20 leases with a
// 10 s TTL. A first run measures the CPU time that the waits need once they are queued. The second gets a quarter
// more, and fails if it loses a lease or does not queue every wait. Run it with -benchtime 1x.
func BenchmarkWaitsWithACPULimit(b *testing.B) {
	const settle, sample, limit = 10 * time.Second, 15 * time.Second, 5 * time.Minute
	for _, l := range languages(b) {
		b.Run(l.name, func(b *testing.B) {
			l := l.after("ulimit -n $(ulimit -Hn)")
			c, w, waits := startWaits(b, l)
			c.awaitAllWaiters(waits, limit)
			time.Sleep(settle)
			before := w.cpuTime()
			time.Sleep(sample)
			share := 1.25 * (w.cpuTime() - before).Seconds() / sample.Seconds()
			must(b, w.Process.Kill())

			c, w, waits = startWaits(b, l)
			go w.limitCPU(b.Context(), share)
			began := time.Now()
			c.awaitAllWaiters(waits, limit)
			b.ReportMetric(time.Since(began).Seconds(), "s-to-queue")
			time.Sleep(sample)
			c.awaitAllWaiters(waits, sample)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(100*share, "cpu-limit-%")
		})
	}
}

const leasesBesideWaits = 20

// startWaits returns when the worker has its leases, which is when it starts its waits.
func startWaits(b *testing.B, l language) (c *cluster, w *worker, waits int) {
	c, waits = startCluster(b, 3), 1500
	j := job{TTLMS: 10_000, WaitMS: -1}
	for i := range leasesBesideWaits {
		j.Resources = append(j.Resources, fmt.Sprint("held/", i))
	}
	var blockers []lease.Operation
	for i := range waits {
		r := lease.AcquireRequest{Resource: fmt.Sprint("taken/", i), Holder: "test", TTL: time.Hour}
		j.Tasks, blockers = append(j.Tasks, r.Resource), append(blockers, lease.Operation{Acquire: &r})
	}
	for batch := range slices.Chunk(blockers, 500) {
		_, err := c.admin.Batch(b.Context(), lease.BatchRequest{Operations: batch})
		must(b, err)
	}
	w = l.start(b, j, c.via(c.AwaitLeader()))
	for range j.Resources {
		w.expect("held")
	}
	return c, w, waits
}

// awaitAllWaiters waits until the cluster has n waiters, and fails if the worker loses a lease meanwhile.
func (c *cluster) awaitAllWaiters(n int, limit time.Duration) {
	for deadline := time.Now().Add(limit); ; time.Sleep(500 * time.Millisecond) {
		held := 0
		for _, err := range c.admin.List(c.t.Context(), "held/") {
			must(c.t, err)
			held++
		}
		response, err := http.Get(c.Endpoint(0) + "/metrics")
		must(c.t, err)
		metrics, err := io.ReadAll(response.Body)
		must(c.t, err)
		response.Body.Close()
		_, value, _ := strings.Cut(string(metrics), "\nhighwater_waiters ")
		var waiters int
		fmt.Sscan(value, &waiters)
		if held < leasesBesideWaits || time.Now().After(deadline) {
			c.t.Fatalf("the worker has %d leases and %d waiters, want %d and %d", held, waiters, leasesBesideWaits, n)
		}
		if waiters == n {
			return
		}
	}
}

// cpuTime returns zero for a worker that has exited.
func (w *worker) cpuTime() time.Duration {
	var used unix.Timespec
	_ = unix.ClockGettime(int32(^w.Process.Pid<<3|2), &used) // the clock of clock_getcpuclockid(3)
	return time.Duration(used.Nano())
}

// limitCPU imitates a container's limit: it stops the worker whenever that has used its share of a period.
func (w *worker) limitCPU(ctx context.Context, share float64) {
	const period = 100 * time.Millisecond
	quota := time.Duration(share * float64(period))
	for allowed := w.cpuTime(); ctx.Err() == nil; {
		end := time.Now().Add(period)
		allowed = min(allowed, w.cpuTime()) + quota // an excess is a debt, but unused time is lost
		if w.cpuTime() < allowed {
			w.Process.Signal(syscall.SIGCONT)
		}
		for w.cpuTime() < allowed && time.Now().Before(end) {
			time.Sleep(time.Millisecond)
		}
		if w.cpuTime() >= allowed {
			w.Process.Signal(syscall.SIGSTOP)
		}
		time.Sleep(time.Until(end))
	}
}
