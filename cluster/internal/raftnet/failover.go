package raftnet

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/task"
	"github.com/highwater/highwater/internal/quorum"
)

// An early election replaces a leader whose process is gone, without waiting for Raft's timeout. Each follower checks
// for itself that the leader is gone, and only then grants a pre-vote early. A candidate with a quorum of pre-votes
// sends TimeoutNow to its own Raft, which starts an ordinary election. So a wrong finding can cause a needless
// election, but cannot break safety.

// evidence is this node's own finding that the process that led in a term has exited or stopped leading.
type evidence struct {
	term  uint64
	found time.Time
	// expires is when the finding that the leader is gone stops being valid. That is before any follower's election
	// timer can fire.
	expires time.Time
}

// Suspect runs an early election if the leader's process is gone. The caller has lost an established connection to the
// leader. Suspect returns within the election timeout.
func (t *Transport) Suspect(ctx context.Context, leader raft.ServerID, addr string) {
	r := t.raft()
	e := &evidence{term: r.CurrentTerm(), expires: time.Now().Add(t.timeout * 3 / 4)}
	ctx, cancel := context.WithDeadline(ctx, e.expires)
	defer cancel()
	follows := func() bool {
		_, id := r.LeaderWithID()
		return id == leader && r.State() == raft.Follower && r.CurrentTerm() == e.term
	}
	if !follows() || !t.isGone(ctx, leader, addr) {
		return
	}
	e.found = time.Now()
	t.evidence.Store(e)
	vacant := func() bool { return follows() && t.holds(e) }
	if t.collectPreVotes(ctx, leader, e.term+1, vacant) && t.passIf(&raft.TimeoutNowRequest{RPCHeader: t.header()}, vacant) {
		t.logger.Warn("the leader's process is gone, starting election", "term", e.term+1, "leader", member.NodeID(leader))
	}
}

// isGone reports whether the leader has closed its port and its connections, or a process at that port does not lead.
// Other errors prove nothing: a proxy may have failed, or the kernel may not yet have closed the port.
func (t *Transport) isGone(ctx context.Context, leader raft.ServerID, addr string) bool {
	for pause := time.Millisecond; ; pause *= 2 {
		switch status, err := t.network.StatusOf(ctx, leader, addr); {
		case err == nil:
			return !status.IsLeader()
		case errors.Is(err, syscall.ECONNREFUSED):
			return t.hasHungUp(ctx, leader)
		case !task.Sleep(ctx, pause):
			return false
		}
	}
}

// hasHungUp waits until the connections that the leader opened are closed, and returns false if ctx is done first. This
// tells a leader that has exited from one that still runs behind a failed proxy, whose own connections stay open.
func (t *Transport) hasHungUp(ctx context.Context, leader raft.ServerID) bool {
	for t.network.IsDialedBy(leader) {
		if !task.Sleep(ctx, time.Millisecond) {
			return false
		}
	}
	return true
}

// holds reports whether e, this node's finding that the leader is gone, is still valid: it has not expired, and no
// heartbeat has arrived since. A heartbeat just after the finding is ignored, because it may have been in transit.
func (t *Transport) holds(e *evidence) bool {
	return time.Now().Before(e.expires) && t.heardAt.Load().Before(e.found.Add(t.timeout/20))
}

// collectPreVotes asks the other voters for pre-votes for as long as vacant reports that the leader is gone. It reports
// whether this node should campaign.
//
// A voter grants a pre-vote only to a better candidate than itself: one whose log is longer, or as long and whose ID is
// lower. With five voters, the second-best candidate can also get a quorum, and would split the vote. So after a
// quorum, a candidate waits a little for each reachable voter that has not granted. The best candidate gets every
// pre-vote, need not wait, and thus campaigns first.
func (t *Transport) collectPreVotes(ctx context.Context, leader raft.ServerID, term uint64, vacant func() bool) bool {
	voters := t.members().Voters()
	if !voters.Has(t.id) {
		return false
	}
	others := slices.DeleteFunc(slices.Clone(voters), func(m member.Member) bool {
		return m.ServerID() == t.id || m.ServerID() == leader
	})
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	responses := make(chan bool, len(others))
	for _, m := range others {
		go func() { responses <- t.retryPreVote(ctx, m, term, vacant) }()
	}
	var quorumAt time.Time
	for granted, missing := 1, len(others); vacant(); missing-- {
		var due <-chan time.Time
		if granted >= quorum.Of(len(voters)) {
			if quorumAt.IsZero() {
				quorumAt = time.Now()
			}
			due = time.After(time.Until(quorumAt.Add(time.Duration(missing) * t.timeout / 6)))
		}
		select {
		case ok := <-responses:
			if ok {
				granted++
			}
		case <-due:
			return true
		case <-ctx.Done():
			return false
		}
	}
	return false
}

// retryPreVote asks a voter for its pre-vote until the voter grants it, because the voter may not yet have found out
// that the leader is gone. It returns false if the voter is unreachable, or once vacant reports that the leader may not
// be gone after all. It also returns false if either node may have been restored from an earlier copy, which requires a
// slower election; see countsWithoutSkip.
func (t *Transport) retryPreVote(ctx context.Context, voter member.Member, term uint64, vacant func() bool) bool {
	for pause := time.Millisecond; vacant(); pause = min(2*pause, t.timeout/20) {
		last := t.store.LastEntry()
		req := &raft.RequestPreVoteRequest{RPCHeader: t.header(), Term: term, LastLogIndex: last.Index, LastLogTerm: last.Term}
		var resp raft.RequestPreVoteResponse
		if err := t.askPreVote(voter.ServerID(), raft.ServerAddress(voter.ClusterAddr), req, &resp); err != nil {
			return false
		}
		if resp.Granted || !task.Sleep(ctx, pause) {
			return resp.Granted && t.countsWithoutSkip(req, &resp)
		}
	}
	return false
}

// preVoteEarly prepares a pre-vote request for Raft if this node has found that the leader's process is gone. Raft then
// grants it without waiting for its timeout, but only to a better candidate than this node: one whose log is longer, or
// as long and whose ID is lower. All followers notice a crash together, and a split vote would cost a whole timeout.
//
// It returns false if the request must be refused. If this node has not found the leader gone, the request is
// unchanged.
func (t *Transport) preVoteEarly(r *raft.Raft, req *raft.RequestPreVoteRequest) bool {
	e := t.evidence.Load()
	if e == nil || req.Term != e.term+1 || !t.holds(e) {
		return true
	}
	if r.CurrentTerm() != e.term {
		return false // refuse: this node has already moved past the term of the leader that is gone
	}
	if raft.ServerID(req.ID) > t.id && req.LastLogIndex > 0 {
		req.LastLogIndex--
	}
	if leader, leaderID := r.LeaderWithID(); leader != "" {
		// Give the request the old leader's address, because Raft refuses any other candidate while it knows a leader.
		req.Addr = t.EncodePeer(leaderID, leader)
	}
	return true
}
