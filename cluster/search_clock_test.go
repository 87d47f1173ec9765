package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/lease"
)

const simDay = 24 * time.Hour

// wallClocks is what a run knows about its wall clocks. Each slot has its own error.
type wallClocks struct {
	idle         atomic.Int64 // the time that was skipped, as a time.Duration
	missetAtBoot bool         // see boot
	// wrong and behind are set if any clock, or a majority that agrees, has been so since the first rollback.
	wrong, behind atomic.Bool
	ahead         atomic.Bool // a majority of the clocks has been ahead, or one by too little to notice
}

// trueTime is what a correct wall clock shows.
func (s *search) trueTime() time.Time { return time.Now().Add(time.Duration(s.clocks.idle.Load())) }

// idle skips time. An idle leader writes no entry, so its successor cannot tell that from waiting.
func (s *search) idle(d time.Duration) {
	s.note("  idle for %d days", d/simDay)
	s.clocks.idle.Add(int64(d))
}

// noticeIdle gives the leader a few of the seconds that idle has skipped, for its periodic work.
func (s *search) noticeIdle() {
	yesterday := lease.AutoFloor(s.trueTime().Add(-simDay).Unix())
	s.waitFor(8*time.Second, func() bool {
		return !slices.ContainsFunc(s.running(), func(n *Node) bool { return n.machine.Info().Ceiling < yesterday })
	})
}

// faultWrongClock restarts one node, or all, with a wrong wall clock. The repair corrects it, as NTP would.
func (s *search) faultWrongClock(slot *slot) func() {
	names := pick(s.dice, []string{slot.name}, s.used())
	for _, name := range names {
		defer s.faultCrash(s.slot(name))()
	}
	s.missetClocks(names)
	return func() { s.setClocks(names, 0) }
}

func (s *search) missetClocks(names []string) {
	by := pick(s.dice, 30*time.Second, 9*time.Hour, 9*time.Hour, 3650*simDay) * pick[time.Duration](s.dice, 1, 1, -1)
	s.note("  the clocks of %v are off by %v", names, by)
	s.setClocks(names, by)
}

func (s *search) setClocks(names []string, by time.Duration) {
	for _, name := range names {
		s.slot(name).clockError.Store(int64(by))
	}
	s.noteClocks()
}

// noteClocks updates wallClocks after a rollback, or after a clock was set.
func (s *search) noteClocks() {
	c, agreeing := &s.clocks, map[time.Duration]int{}
	var offsets []time.Duration
	for _, slot := range s.slots {
		by := time.Duration(slot.clockError.Load())
		offsets = append(offsets, by)
		agreeing[by]++
		believed := agreeing[by] > s.Nodes/2
		if by > 0 && by <= time.Minute {
			c.ahead.Store(true)
		}
		if by != 0 && s.rolledBack.Load() != 0 {
			c.wrong.Store(true)
			c.behind.CompareAndSwap(false, by < 0 && believed)
		}
	}
	// The floor follows the time that a majority has reached, even if those clocks differ.
	slices.Sort(offsets)
	if by := offsets[len(offsets)-1-s.Nodes/2]; by > 0 && by < 180*simDay {
		c.ahead.Store(true)
	}
}

// clocksExcuse reports whether restored nodes that begin to serve with a state may repeat tokens. These are the limits
// that docs/incidents.md lists. With correct clocks there is no excuse, not even a warning.
func (s *search) clocksExcuse(info fsm.Info) bool {
	c := &s.clocks
	return c.ahead.Load() || c.behind.Load() || c.wrong.Load() && info.Unprotected != ""
}

// checkWarnings checks that every node warns if a rollback could repeat tokens now. The clocks must be correct.
func (s *search) checkWarnings() {
	floor := lease.AutoFloor(s.trueTime().Add(time.Minute).Unix())
	for _, n := range s.running() {
		status := n.Status()
		for _, m := range status.Nodes {
			if m.ID == status.Node && m.Reason == "" && status.LastToken > floor && !s.has("restore") {
				s.violate("warning", "%s does not warn that token %d is above the automatic floor", m.ID, status.LastToken)
			}
		}
	}
}
