package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/highwater/highwater/internal/history"
)

// awaitWindow gives the leader time to measure links that have just been given their delay.
func (s *search) awaitWindow() {
	ctx, cancel := context.WithTimeout(s.ctx, 3*time.Second)
	defer cancel()
	for sleep(ctx, heartbeatSpan) {
		for _, n := range s.running() {
			if p := servingProposer(n); p != nil && p.window.capacity() > 1 {
				return
			}
		}
	}
}

// burst starts enough requests to fill the leader's window, and returns while they are in flight.
func (s *search) burst() {
	s.bursts++
	leader, roundTrip := s.process(s.leaderName()), 2*s.Link.Delay
	count := s.Window + 2
	// A little over the shortest gap between entries, if that fits into a round trip.
	gap := max(roundTrip/time.Duration(2*count), roundTrip/31+time.Microsecond, time.Millisecond)
	resource := func(i int) string { return fmt.Sprint("burst/", s.bursts, "/", i/2) }
	for i := range count {
		c := &searchClient{search: s, name: fmt.Sprint("b", s.bursts, "-", i), dice: s.dice.fork()}
		if c.dice.chance(0.85) {
			c.via = leader
		}
		acquire := history.Record{Op: history.OpAcquire, Name: resource(i), Holder: c.unique(), TTLMs: 3000}
		r := pick(c.dice, acquire, acquire, acquire, about(history.OpGet, acquire), c.next())
		s.goroutines.Go(func() {
			if !sleep(s.ctx, time.Duration(i)*gap) {
				return
			}
			if r = c.send(r); r.Op == history.OpAcquire { // shows whether the outcome was true
				c.via, c.think = nil, DefaultRaftTimeout
				c.send(about(history.OpGet, acquire))
			}
		})
	}
	time.Sleep(time.Duration(s.Window)*gap + time.Duration(s.dice.Int64N(int64(roundTrip))))
}

// noteFullWindow adds to the schedule that the entry which p is stamping fills its window. p may be nil.
func (s *search) noteFullWindow(p *proposer) {
	if p != nil && !p.window.empty() && len(p.window.flights)+1 == p.window.capacity() {
		s.note("  the window of %s is full with %d entries", p.node.cfg.NodeID, p.window.capacity())
	}
}
