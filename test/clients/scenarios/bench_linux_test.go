package scenarios

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/lease"
)

var (
	holdFor = flag.Duration("hold", time.Minute, "how long BenchmarkThousandLeases holds its leases")
	tasks   = flag.Int("tasks", 5000, "how many tasks BenchmarkSharedPool runs")
)

// BenchmarkThousandLeases holds 1,000 leases with a 10 s TTL in one process, and kills the leader a third of the way
// through. Run it with -benchtime 1x. Java's 20 threads include those of the JVM, whose heap is 64 MiB.
func BenchmarkThousandLeases(b *testing.B) {
	j := job{TTLMS: 10_000, WaitMS: 60_000}
	for i := range 1000 {
		j.Resources = append(j.Resources, fmt.Sprint("shards/", i))
	}
	for _, l := range languages(b) {
		b.Run(l.name, func(b *testing.B) {
			c := startCluster(b, 3)
			w := l.start(b, j, c.via(c.AwaitLeader()))
			for range j.Resources {
				w.expect("held")
			}
			time.Sleep(*holdFor / 3)
			must(b, c.Kill(c.AwaitLeader()))
			time.Sleep(*holdFor * 2 / 3)

			lost := len(j.Resources)
			for _, err := range c.admin.List(b.Context(), "shards/") {
				must(b, err)
				lost--
			}
			memory, threads := w.status("VmHWM")/1024, w.status("Threads")
			w.finish()
			if lost > 0 || memory >= l.memoryLimit() || threads >= 100 || l.name == "java" && threads > 20 {
				b.Errorf("lost %d leases, using %.0f MiB and %.0f threads", lost, memory, threads)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(lost), "lost")
			b.ReportMetric(memory, "peak-MiB")
			b.ReportMetric(threads, "threads")
			b.ReportMetric((w.ProcessState.UserTime() + w.ProcessState.SystemTime()).Seconds(), "cpu-s")
		})
	}
}

// BenchmarkSharedPool runs 5,000 tasks of 50 ms on a pool of 10, through one client that may open 1,024 files. It fails
// if a lease is lost, the process exceeds its memory limit, or the slots are busy for less than two thirds of the time
// that the machine allows: a slot is idle for at least one round trip, from a release to the next grant.
// Run it with -benchtime 1x.
func BenchmarkSharedPool(b *testing.B) {
	const slots, work = 10, 50 * time.Millisecond
	j := job{TTLMS: 15_000, WaitMS: -1, Limit: slots, WorkMS: work.Milliseconds()}
	c := startCluster(b, 3)
	for _, l := range languages(b) {
		b.Run(l.name, func(b *testing.B) {
			l, j, env := l.after("ulimit -n 1024"), j, c.via(c.AwaitLeader())
			allowed := 100 * work.Seconds() / (work + c.roundTrip()).Seconds()
			idle := l.start(b, j, env)
			idle.expect("held")
			before := idle.status("VmRSS")
			idle.finish()

			j.Tasks = slices.Repeat([]string{"pool"}, *tasks)
			w := l.start(b, j, env)
			w.expect("held")
			began := time.Now()
			w.expectTasks(*tasks)
			busy := 100 * work.Seconds() * float64(*tasks) / slots / time.Since(began).Seconds()
			growth := (w.status("VmHWM") - before) / 1024
			w.finish()
			if busy < allowed*2/3 || growth > l.memoryLimit() {
				b.Errorf("the slots were busy %.0f%% of the time, of a possible %.0f%%, and the process grew by %.0f MiB",
					busy, allowed, growth)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(busy, "busy-%")
			b.ReportMetric(allowed, "allowed-%")
			b.ReportMetric(growth, "growth-MiB")
		})
	}
}

// roundTrip returns the mean time of a write that has the cluster to itself.
func (c *cluster) roundTrip() time.Duration {
	const writes = 500
	began := time.Now()
	for range writes {
		_, err := c.admin.Next(c.t.Context(), lease.NextRequest{Name: "round-trip"})
		must(c.t, err)
	}
	return time.Since(began) / writes
}

// memoryLimit is in MiB. With fetch, Node.js gets 50 more, which its garbage collector leaves to short-lived objects.
func (l language) memoryLimit() float64 {
	if l.name == "typescript" {
		return 200
	}
	return 150
}

// status returns a field of /proc/PID/status, or zero if an exited worker no longer has it.
func (w *worker) status(field string) (value float64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", w.Process.Pid))
	must(w.t, err)
	_, rest, _ := strings.Cut(string(status), field+":")
	fmt.Sscan(rest, &value)
	return value
}
