package storage

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/highwater/highwater/cluster/internal/task"
)

// StallTimeout is how long a write may be pending before the disk counts as stalled.
const StallTimeout = 2 * time.Second

// writeGate watches every write of log, term, vote and identity, and allows none after a failure. The kernel reports
// a failed page write once and then marks the page clean: the next fsync would succeed although the data is gone.
type writeGate struct {
	logger  hclog.Logger
	hook    func() error
	stalled atomic.Int32 // the number of writes pending for longer than StallTimeout
	recent  recentWrites

	mu     sync.Mutex
	failed task.Value[error] // the first failure; set under mu
	onFail func(error)
}

func (w *writeGate) do(file string, write func() error) error {
	if err := w.failed.Load(); err != nil {
		return err
	}
	began := time.Now()
	timer := time.AfterFunc(StallTimeout, func() {
		w.stalled.Add(1)
		w.logger.Error("disk write stalled; suspending Raft traffic", "pending", file, "since", StallTimeout)
	})
	var err error
	if w.hook != nil {
		err = w.hook()
	}
	if err == nil {
		err = write()
	}
	w.recent.add(time.Since(began))
	if !timer.Stop() {
		w.stalled.Add(-1)
		w.logger.Warn("stalled disk write completed",
			"written", file, "after", time.Since(began).Round(time.Millisecond))
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", file, err)
		w.fail(err)
	}
	return err
}

func (w *writeGate) fail(err error) {
	w.mu.Lock()
	first, f := w.failed.Load() == nil, w.onFail
	if first {
		w.failed.Store(err)
	}
	w.mu.Unlock()
	if first && f != nil {
		f(err)
	}
}

// Stalled reports whether a write is stalled or has failed. The node must then send no Raft traffic: heartbeats need no
// disk, so the node would pass for a working leader or follower.
func (s *Store) Stalled() bool { return s.gate.stalled.Load() > 0 || s.gate.failed.Load() != nil }

// OnFailure sets the function that receives the first failure, at once if it has already happened. The
// process must then exit, because only a restart finds out what the disk holds. f must not wait for Raft.
func (s *Store) OnFailure(f func(error)) {
	s.gate.mu.Lock()
	failed := s.gate.failed.Load()
	s.gate.onFail = f
	s.gate.mu.Unlock()
	if failed != nil {
		f(failed)
	}
}

// Fail puts the store into the same state as a failed write.
func (s *Store) Fail(err error) { s.gate.fail(err) }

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
