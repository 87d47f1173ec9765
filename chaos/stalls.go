package chaos

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"
)

// A goroutine sleeps for stallProbeInterval again and again. The machine counts as stalled during a stallPeriod in
// which those sleeps end late by a total of at least stallThreshold.
const (
	stallProbeInterval = 25 * time.Millisecond
	stallPeriod        = 500 * time.Millisecond
	stallThreshold     = 100 * time.Millisecond
)

// cpuStall names the stalls in which timers were late, or the CPUs overloaded.
const cpuStall = "cpu"

// recordStalls adds a record to h for each period in which the test machine itself is paused or overloaded, until stop
// is called. That affects all nodes and clients at once, so the checker must not blame the cluster.
//
// It sleeps for interval and calls probe, again and again. A period counts if late wake-ups and the time in probe add
// up to stallThreshold, or if over half of its probes report an overload.
func recordStalls(h *History, name string, interval time.Duration, probe func() (overloaded bool)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	now := h.Now()
	running.Go(func() {
		for ctx.Err() == nil {
			from := now
			var slept, overloaded time.Duration
			for ; now-from < int64(stallPeriod) && ctx.Err() == nil; now = h.Now() {
				pause(ctx, interval)
				slept += interval
				if probe() {
					overloaded += interval
				}
			}
			if lost := time.Duration(now-from) - slept; lost >= stallThreshold || 2*overloaded > slept {
				h.Add(Record{
					Client: "machine", Op: OpStall, Name: name, Invoke: from, Return: now, Outcome: OK,
					WaitedMs: max(1, lost.Milliseconds()),
				})
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// cpuOverloaded reports whether over four threads per core are runnable; always false without /proc. Timers
// alone miss that, because the scheduler favours a thread that mostly sleeps.
func cpuOverloaded() bool {
	text, _ := os.ReadFile("/proc/loadavg")
	var average float64
	var runnable int
	_, err := fmt.Sscanf(string(text), "%f %f %f %d/", &average, &average, &average, &runnable)
	return err == nil && runnable > 4*runtime.NumCPU()
}

// recordDiskStalls is recordStalls for the disk that holds path.
func recordDiskStalls(h *History, path string) (stop func()) {
	return recordStalls(h, "disk", stallPeriod/4, func() bool {
		// Ignore errors, because only the write's duration matters. The nodes report a disk that fails.
		if f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_SYNC, 0o644); err == nil {
			_, _ = f.WriteString("probe")
			_ = f.Close()
		}
		return false
	})
}
