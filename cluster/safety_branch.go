package cluster

import (
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/internal/quorum"
)

// maxBetterLogWait is the longest that a candidate waits for a voter with a better log to be elected, if storage may
// have been restored. The wait is limited because that voter may be unable to win. If the nodes have merely restarted,
// giving up loses nothing, because a majority still has every acknowledged entry.
const maxBetterLogWait = 30 * time.Second

// untrustedCampaign delays an election whose voters may have been restored from earlier copies, so that a better
// candidate can win instead. A candidate is better if it has more of the log. With an equal log, a former leader is
// better if it knows that the last requests in the log were never committed, because it will discard them.
type untrustedCampaign struct {
	node  *viewLayer
	last  member.Entry // this node's last log entry when it began to wait for a better candidate
	since time.Time
	seen  time.Time // when this node last found a voter that is a better candidate
}

// allowed reports whether this node, whose log ends with last, may start an election that needs the votes of nodes
// which may have been restored from earlier copies. It returns false, for up to maxBetterLogWait, while a reachable
// voter has a better log. The transport calls it as MayCampaignUntrusted.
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
		// Another voter is a better candidate, so give it time to be elected. Start timing that wait, or start again if
		// this node's log has changed or this node has not campaigned for a while. Whatever kept this node from
		// campaigning, such as a lost quorum, would also have kept the other voter from winning.
		if c.last != last || time.Since(c.seen) > maxBetterLogWait/2+2*n.pollTimeout() {
			c.last, c.since = last, time.Now()
			n.logger.Info("waiting for a node with a longer log to be elected", "node", id, "at_most", maxBetterLogWait)
		}
		c.seen = time.Now()
		return time.Since(c.since) > maxBetterLogWait
	}
	return true
}

// termMayEndAt reports whether a candidate, whose log ends with last, can safely be elected although other voters have
// more entries of the same term. That spares a long wait for the term's former leader, which may be unable to win. The
// former leader must have reported where its uncommitted entries begin, and both of these must hold:
//
//   - The candidate has every entry that the leader has committed or can still commit, so no client's result is lost.
//   - The candidate has no uncommitted entry, or a majority of the voters has its uncommitted entries too.
//
// The second rule guards against a later leader whose term a restore has erased. That leader may have issued, for other
// requests, the tokens that the candidate's uncommitted entries would grant. But if a majority has those entries, any
// elected leader had them as well, and so cannot have reused their tokens.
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
