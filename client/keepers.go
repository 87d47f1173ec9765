package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// clockPoll limits how long a system suspend can go unnoticed, because timers do not count suspended time.
	clockPoll = 250 * time.Millisecond
	// minSuspend is the shortest system suspend that is detected. A suspend shows as a difference in elapsed time
	// between the monotonic clock and a clock that keeps running during a suspend.
	minSuspend = 10 * time.Millisecond
)

// keeperSet tracks the renewal loops (keepers) of a client's held leases and sessions, so that Close can stop them, and
// a system suspend can wake them.
type keeperSet struct {
	mu      sync.Mutex
	running map[*keeper]struct{}
	polling bool
}

func (s *keeperSet) add(k *keeper) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		s.running = map[*keeper]struct{}{}
	}
	s.running[k] = struct{}{}
	if !s.polling {
		s.polling = true
		s.pollClock(k.clock, k.clock.now())
	}
	k.wake() // make k read the clock, in case the system was suspended before k joined the set
}

// pollClock detects a system suspend, and then wakes the renewal loop (keeper) of each lease and session. It runs for
// as long as any keeper does. One timer serves all keepers, because polling by thousands of them would take CPU time
// from their renewals.
func (s *keeperSet) pollClock(c clock, since instant) {
	time.AfterFunc(clockPoll, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if now := c.now(); (now.system - since.system - now.monotonic.Sub(since.monotonic)).Abs() >= minSuspend {
			since = now
			for k := range s.running {
				k.wake()
			}
		}
		if s.polling = len(s.running) > 0; s.polling {
			s.pollClock(c, since)
		}
	})
}

func (s *keeperSet) remove(k *keeper) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, k)
}

func (s *keeperSet) all() []*keeper {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.running))
}

// keep starts k, and registers it so that Close stops it. It fails if k cannot start, or if its context has already
// ended.
func (c *Client) keep(k *keeper) error {
	if err := k.start(); err != nil {
		return err
	}
	c.keepers.add(k)
	context.AfterFunc(k.ctx, func() { c.keepers.remove(k) })
	if c.closed() {
		k.cancel(ErrClosed)
	}
	return context.Cause(k.ctx)
}
