package raftnet

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/internal/quorum"
)

// Raft gives every election the same time, and starts another election if the votes are late. Votes must be stored, so
// on slow disks they are always late. The transport therefore sets Raft's election timeout for each election. A
// pre-vote needs no disk and keeps the configured timeout, so a candidate that is cut off does not retry less often.

const (
	// electionWrites is how many writes an election can need in a row: term and vote, on the candidate and then on a
	// voter. Each takes two fsyncs, where a write to the log takes one.
	electionWrites = 4
	// maxElectionTimeout limits the growth of the election timeout. Raft randomly waits up to twice the timeout.
	maxElectionTimeout = 4 * time.Second
)

// electionTimer tracks this node's rounds of pre-votes, in order to set the timeout of each election.
type electionTimer struct {
	mu      sync.Mutex
	timeout time.Duration               // Raft's current ElectionTimeout
	preVote *raft.RequestPreVoteRequest // the latest round, in which Raft sends the same request to every voter
	granted int                         // the pre-votes granted in the latest round, including this node's
	// ordinary counts the granted pre-votes for which no restore of storage is suspected. A quorum of those lets the
	// election use the very next term, instead of skipping terms; see countsWithoutSkip.
	ordinary int
}

// gaveUp reports whether Raft has begun a pre-vote for a later term. The caller holds e.mu.
func (e *electionTimer) gaveUp(term uint64) bool { return e.preVote != nil && e.preVote.Term > term }

// ElectionTimeout returns how long an election gets if none has failed before it.
func (t *Transport) ElectionTimeout() time.Duration { return t.timeoutAfter(0) }

// electionTimeout returns how long the election for a term gets.
func (t *Transport) electionTimeout(term, lastLogTerm uint64) time.Duration {
	return t.timeoutAfter(failuresBefore(term, lastLogTerm))
}

// failuresBefore counts the elections between lastLogTerm and term that failed, or whose leaders this node has missed.
// Every leader begins with an entry, so each term without an entry stands for one such election.
//
// Terms that a candidate has skipped after a possible restore of storage must not count. Such a candidate jumps to a
// multiple of member.TermStride plus the number of failed elections. So the result is limited by the remainder of term
// divided by member.TermStride.
func failuresBefore(term, lastLogTerm uint64) uint64 {
	return max(min(term-min(term, lastLogTerm), term%member.TermStride), 1) - 1
}

func (t *Transport) timeoutAfter(failures uint64) time.Duration {
	// Allow time for the election's writes of terms and votes. The median is mostly of log writes, which take half as
	// long, so it is doubled. The latest write is not: during an election, it is itself a term or a vote.
	median, latest := t.store.WriteLatency()
	needed := max(t.timeout<<min(failures, 8), electionWrites*max(2*median, latest))
	return max(t.timeout, min(needed, maxElectionTimeout))
}

// beginPreVote starts counting a new round of pre-votes, at the round's first request. It also resets the election
// timeout, which an earlier election may have lengthened, to the configured value.
func (t *Transport) beginPreVote(req *raft.RequestPreVoteRequest) {
	t.timer.mu.Lock()
	defer t.timer.mu.Unlock()
	if t.timer.preVote != req {
		t.timer.preVote, t.timer.granted, t.timer.ordinary = req, 1, 1
		t.setTimeout(t.timeout)
	}
}

// countPreVote counts a granted pre-vote. ordinary means that no restore of storage is suspected, on the voter or on
// this node (see countsWithoutSkip). Raft sees only ordinary pre-votes as granted. Once there is a quorum:
//
//   - If the ordinary pre-votes suffice, countPreVote sets the election's timeout. That must happen before Raft learns
//     of the quorum, because Raft then starts the election's timer at once, before it stores its own term and vote.
//   - Otherwise, the election needs a node that may have been restored. countPreVote then starts campaignUntrusted,
//     which skips terms so that it reuses no term that a restore has erased.
func (t *Transport) countPreVote(req *raft.RequestPreVoteRequest, ordinary bool) {
	t.timer.mu.Lock()
	defer t.timer.mu.Unlock()
	if t.raft() == nil || t.timer.preVote != req {
		return
	}
	t.timer.granted++
	if ordinary {
		t.timer.ordinary++
	}
	if needed := quorum.Of(len(t.members().Voters())); ordinary && t.timer.ordinary == needed {
		t.setTimeout(t.electionTimeout(req.Term, req.LastLogTerm))
	} else if t.timer.granted == needed {
		go t.campaignUntrusted(req)
	}
}

// beginElection sets the election's timeout again, now that this node knows how long it took to store its term and
// vote. For an election that TimeoutNow started, which has no pre-vote, this is the first time that it is set.
func (t *Transport) beginElection(req *raft.RequestVoteRequest) {
	t.timer.mu.Lock()
	defer t.timer.mu.Unlock()
	if !t.timer.gaveUp(req.Term) {
		t.setTimeout(t.electionTimeout(req.Term, req.LastLogTerm))
	}
}

// campaignsIn reports whether this node is still collecting votes for a term.
func (t *Transport) campaignsIn(term uint64) bool {
	t.timer.mu.Lock()
	defer t.timer.mu.Unlock()
	r := t.raft()
	return r != nil && r.State() == raft.Candidate && r.CurrentTerm() == term && !t.timer.gaveUp(term)
}

// awaitsResult reports whether this node should delay its next election, because it has voted in the current term and
// that election has not timed out yet. Without the delay, a voter with a fast disk would start the next election while
// the candidate still waits for a slow voter.
func (t *Transport) awaitsResult(next *raft.RequestPreVoteRequest) bool {
	r, term := t.raft(), next.Term-1
	if r == nil || term <= max(next.LastLogTerm, t.ledIn.Load()) {
		return false // the current term has had a leader, so its election is over
	}
	// LastContact is when this node voted, because Raft counts a vote that it grants as contact.
	return time.Since(r.LastContact()) < t.electionTimeout(term, next.LastLogTerm)
}

// noteLeader records that a term has a leader, so that its election is known to be over. This node's log would show
// that only once it has an entry from that leader.
func (t *Transport) noteLeader(term uint64) {
	if term > t.ledIn.Load() {
		t.ledIn.Store(term)
	}
}

// checkLeader makes Raft check now whether the leader has been silent for long enough to start an election.
func (t *Transport) checkLeader() {
	t.timer.mu.Lock()
	defer t.timer.mu.Unlock()
	t.reloadTimers()
}

// setTimeout restarts a candidate's timer if the timeout changes. The caller holds t.timer.mu.
func (t *Transport) setTimeout(timeout time.Duration) {
	if timeout != t.timer.timeout && t.raft() != nil {
		t.timer.timeout = timeout
		t.reloadTimers()
	}
}

// reloadTimers makes Raft restart its timers with the current timeouts. Raft does that only when the heartbeat timeout
// is lowered, so reloadTimers raises it by a nanosecond and lowers it again. The caller holds t.timer.mu.
func (t *Transport) reloadTimers() {
	for _, heartbeat := range []time.Duration{t.timeout + 1, t.timeout} {
		err := t.Reconfigure(func(c *raft.ReloadableConfig) {
			c.HeartbeatTimeout, c.ElectionTimeout = heartbeat, max(heartbeat, t.timer.timeout)
		})
		if err != nil {
			t.logger.Warn("cannot reset the election timer", "error", err)
		}
	}
}
