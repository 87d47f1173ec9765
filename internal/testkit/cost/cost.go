// Package cost measures what a guard adds to a write, for the guards' benchmarks.
package cost

import (
	"testing"
	"time"
)

// Compare runs an unguarded and a guarded write in turn, and reports the guarded write's time as a multiple of the
// unguarded write's, in the metric x. Each write has the given number of rows; the other metrics are for one row.
func Compare(b *testing.B, rows int, unguarded, guarded func() error) {
	b.Helper()
	writes := [2]func() error{unguarded, guarded}
	run := func() (took [2]time.Duration) {
		for i, write := range writes {
			began := time.Now()
			if err := write(); err != nil {
				b.Fatal(err)
			}
			took[i] = time.Since(began)
		}
		return took
	}
	run() // warm up: the first run creates rows and marks, so it is not timed
	var without, with time.Duration
	for b.Loop() {
		took := run()
		without += took[0]
		with += took[1]
	}
	Report(b, without, with, b.N*rows)
}

// Report reports the metrics of [Compare]: the ratio of the guarded to the unguarded time, and both times per row.
// without and with are the total times to write the given number of rows, without and with the guard.
func Report(b *testing.B, without, with time.Duration, rows int) {
	n := float64(rows)
	b.ReportMetric(float64(with)/float64(without), "x")
	b.ReportMetric(float64(without.Microseconds())/n, "free-µs")
	b.ReportMetric(float64(with.Microseconds())/n, "guarded-µs")
	b.ReportMetric(0, "ns/op") // hide ns/op, which would be the sum of the unguarded and the guarded write
}
