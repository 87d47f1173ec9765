package cluster

import (
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/internal/quorum"
)

// maxBetterLogWait is the longest that a candidate waits for a voter with a better log to be elected. The wait is limited
// because that voter may be unable to win. Giving up is safe after an ordinary restart: no entry that only that voter
// has was acknowledged.
const maxBetterLogWait = 30 * time.Second

// untrustedCampaign keeps untrusted nodes from outvoting a node that has more of the log, or that knows the end of the
// same log to be uncommitted.
type untrustedCampaign struct {
	node  *viewLayer
	last  member.Entry // the end of this node's log when it began to wait
	since time.Time
	seen  time.Time // when this node last found a better log
}

// allowed reports whether this node, whose log ends with last, may start an election that needs untrusted votes. It
// returns false, for up to maxBetterLogWait, while a reachable voter has a better log. It is
// raftnet.Transport.MayCampaignUntrusted.
func (c *untrustedCampaign) allowed(last member.Entry) bool {
	n := c.node
	voters := n.members().Voters()
	others := n.survey(voters)
	mayEnd := termMayEndAt(last, others, len(voters))
	for id, s := range others {
		if mayEnd && s.LastEntry.Term == last.Term {
			continue
		}
		ahead := s.LastEntry.Compare(last) > 0 || s.LastEntry == last && s.WouldDiscard
		if !ahead || n.store.History().Contradicts(s.History...) || n.transport.Refuses(s.LastEntry.Term) {
			continue
		}
		// After an interruption, such as a lost quorum, the other voter has not had time to win, so the wait starts
		// again.
		if c.last != last || time.Since(c.seen) > maxBetterLogWait/2+2*n.pollTimeout() {
			c.last, c.since = last, time.Now()
			n.logger.Info("waiting for a node with a longer log to be elected", "node", id, "at_most", maxBetterLogWait)
		}
		c.seen = time.Now()
		return time.Since(c.since) > maxBetterLogWait
	}
	return true
}

// termMayEndAt reports whether a candidate, whose log ends with last, need not wait for any voter whose log ends in the
// same term. That term's leader may be unable to win, but it must have reported what it has committed. Both of these
// must hold:
//
//   - The candidate has all of that, and all that the leader may still commit, so it lacks nothing that a client gets.
//   - It has only committed entries, or a majority of the voters has the rest too. Any successor then inherited those
//     entries, and cannot have issued their tokens for other requests.
func termMayEndAt(last member.Entry, others map[string]peer.Status, voters int) bool {
	copies, uncommitted := 1, uint64(0)
	for _, s := range others {
		if s.LastEntry.Term == last.Term && s.LastEntry.Index >= last.Index {
			copies++
		}
		if s.FirstUncommitted.Term == last.Term && s.MayCommit <= last.Index {
			uncommitted = s.FirstUncommitted.Index
		}
	}
	return uncommitted != 0 && (last.Index == uncommitted-1 || last.Index >= uncommitted && copies >= quorum.Of(voters))
}
