package storage

import (
	"slices"
	"sync"
	"time"
)

const (
	// SlowWrite is the median WriteLatency from which a disk counts as slow.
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

// WriteLatency returns the median duration of the last nine writes of log, term, vote or identity, and that of the
// latest. A write that is over a minute old counts as zero, so a disk's past does not make an idle node look slow.
func (s *Store) WriteLatency() (median, latest time.Duration) {
	r := &s.gate.recent
	r.mu.Lock()
	defer r.mu.Unlock()
	var durations [latencySamples]time.Duration // oldest first
	for i := range durations {
		if sample := r.samples[(r.next+i)%latencySamples]; time.Since(sample.ended) < latencyWindow {
			durations[i] = sample.took
		}
	}
	latest = durations[latencySamples-1]
	slices.Sort(durations[:])
	return durations[latencySamples/2], latest
}
