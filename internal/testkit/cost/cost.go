// Package cost measures what a guard adds to a write, for the benchmarks of the
// kits.
package cost

import (
	"testing"
	"time"
)

// Compare runs an unguarded and a guarded write in turn, and reports the guarded
// one's time as a multiple of the other's: x. Both write as many rows; the other figures
// are for one of them.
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
	run() // the first of each makes what the others find
	var without, with time.Duration
	for b.Loop() {
		took := run()
		without += took[0]
		with += took[1]
	}
	Report(b, without, with, b.N*rows)
}

// Report reports the total times of as many unguarded as guarded rows, as [Compare] does.
func Report(b *testing.B, without, with time.Duration, rows int) {
	n := float64(rows)
	b.ReportMetric(float64(with)/float64(without), "x")
	b.ReportMetric(float64(without.Microseconds())/n, "free-µs")
	b.ReportMetric(float64(with.Microseconds())/n, "guarded-µs")
	b.ReportMetric(0, "ns/op") // it would be the sum of both
}
