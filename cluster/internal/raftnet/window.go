package raftnet

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/internal/quorum"
)

const (
	// MaxWindow is the most log entries that a leader may have in flight at once.
	MaxWindow = 32
	// minGap is the shortest time between the starts of two entries that are in flight together. Each entry costs every
	// node an fsync and CPU time, so overlapping entries is not worthwhile on a shorter round trip.
	minGap = time.Millisecond
)

// Window limits how a leader appends log entries, each of which carries a batch of requests. Entries is how many may be
// in flight at once, and Gap is the least time between the starts of two entries. Without that gap, the first few
// requests of a burst would each take an entry and fill the window, and the rest would wait for a whole round trip.
type Window struct {
	Entries int
	Gap     time.Duration
}

// windowFor returns how many entries to keep in flight, so that the link stays busy but no entry queues for the disk.
// The result is one entry, plus the number of disk writes that fit into the round trip.
//
// write is how long the disk takes for one entry. roundTrip is that of the fastest recent heartbeat, so that a busy
// machine is not mistaken for a distant one.
func windowFor(roundTrip, write time.Duration) Window {
	gap := max(write, minGap, roundTrip/(MaxWindow-1))
	return Window{Entries: 1 + int(roundTrip/gap), Gap: gap}
}

// Window returns how many log entries the leader may have in flight, based on the latencies of the fastest voters that
// make up a quorum. It is one entry unless a round trip to them takes longer than a write to disk.
func (t *Transport) Window() Window { return t.window.Load() }

// updateWindow recomputes Window.
func (t *Transport) updateWindow() {
	type cost struct{ roundTrip, write time.Duration }
	var costs []cost
	voters, needed := t.otherVoters()
	for _, f := range voters {
		f.mu.Lock()
		if time.Since(f.heartbeatAt) < t.timeout {
			costs = append(costs, cost{f.roundTrip, f.writes.median()})
		}
		f.mu.Unlock()
	}
	slices.SortFunc(costs, func(a, b cost) int { return cmp.Compare(a.roundTrip+a.write, b.roundTrip+b.write) })
	var slowest cost
	if len(costs) >= needed {
		slowest.write, _ = t.store.WriteLatency()
		for _, c := range costs[:needed] {
			slowest = cost{max(slowest.roundTrip, c.roundTrip), max(slowest.write, c.write)}
		}
	}
	t.window.Store(windowFor(slowest.roundTrip, slowest.write))
}

// otherVoters returns the other voters of the latest configuration, and how many of them a quorum needs.
func (t *Transport) otherVoters() (others []*follower, needed int) {
	r := t.raft()
	if r == nil {
		return nil, 0
	}
	own := 0
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && s.ID == t.id {
			own = 1
		} else if s.Suffrage == raft.Voter {
			others = append(others, t.follower(s.ID))
		}
	}
	return others, quorum.Of(len(others)+own) - own
}

// samples holds the last measurements of a duration.
type samples struct {
	count  int
	recent [16]time.Duration
}

func (s *samples) add(d time.Duration) {
	s.recent[s.count%len(s.recent)] = max(d, 0)
	s.count++
}

// least returns the shortest sample. It returns zero while there are only the first few samples, which may all include
// a dial.
func (s *samples) least() time.Duration {
	if s.count < 3 {
		return 0
	}
	return slices.Min(s.recent[:min(s.count, len(s.recent))])
}

func (s *samples) median() time.Duration {
	sorted, n := s.recent, min(s.count, len(s.recent))
	slices.Sort(sorted[:n])
	return sorted[n/2]
}
