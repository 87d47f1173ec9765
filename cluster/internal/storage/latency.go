package storage

import (
	"slices"
	"sync"
	"time"
)

const (
	// SlowWrite is the WriteLatency from which a disk counts as slow.
	SlowWrite = 50 * time.Millisecond

	latencySamples = 9
	latencyWindow  = time.Minute
)

// recentWrites holds the durations of the last writes.
type recentWrites struct {
	mu      sync.Mutex
	next    int
	samples [latencySamples]struct {
		took  time.Duration
		ended time.Time
	}
}

func (r *recentWrites) add(took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.samples[r.next].took, r.samples[r.next].ended = took, time.Now()
	r.next = (r.next + 1) % latencySamples
}

func (r *recentWrites) median() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	var durations [latencySamples]time.Duration
	for i, s := range r.samples {
		if time.Since(s.ended) < latencyWindow {
			durations[i] = s.took
		}
	}
	slices.Sort(durations[:])
	return durations[latencySamples/2]
}

// WriteLatency returns the median duration of the last nine writes of log, term, vote or identity. A write that is over
// a minute old counts as zero, so neither a single stall nor a disk's past makes an idle node look slow.
func (s *Store) WriteLatency() time.Duration { return s.gate.recent.median() }
