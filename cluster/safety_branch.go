package cluster

import (
	"strings"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
)

// maxDeference is how long a candidate waits for a voter with a better log. That voter may be unable to win, and after
// an ordinary restart nothing that only it has was acknowledged.
const maxDeference = 30 * time.Second

// untrustedCampaign keeps untrusted nodes from outvoting one that has more of the log, or that knows the end of the same
// log to be uncommitted.
type untrustedCampaign struct {
	node  *viewLayer
	last  member.Entry // the end of this node's log when it began to wait
	since time.Time
	seen  time.Time // when it last found a better log
}

// allowed implements raftnet.Transport.MayCampaignUntrusted.
func (c *untrustedCampaign) allowed(last member.Entry) bool {
	n := c.node
	for id, s := range n.survey(n.members().Voters()) {
		ahead := s.LastEntry.Compare(last) > 0 || s.LastEntry == last && s.WouldDiscard
		if s.History == nil { // quarantined, or v0.4.0 or older
			ahead = s.LastIndex > last.Index && s.Term >= last.Term && !strings.Contains(s.Reason, hasDiverged)
		}
		if !ahead || n.store.History().Contradicts(s.History...) || n.transport.Refuses(s.LastEntry.Term) {
			continue
		}
		// After an interruption, such as a lost quorum, the other voter has not had its time.
		if c.last != last || time.Since(c.seen) > maxDeference/2+2*n.pollTimeout() {
			c.last, c.since = last, time.Now()
			n.logger.Info("waiting for a node with a longer log to be elected", "node", id, "at_most", maxDeference)
		}
		c.seen = time.Now()
		return time.Since(c.since) > maxDeference
	}
	return true
}

// syncInterval is how often the commit index is fsynced. A power failure can lose what it has gained since.
const syncInterval = time.Second

// syncCommitted makes the commit index durable while the node runs. A write of the log stores only the index that was
// known before it, and without an fsync.
func (n *safetyLayer) syncCommitted() {
	var synced uint64
	for running := true; running; {
		running = n.sleep(syncInterval)
		// After a failure, it tries again. The next write of the log stops the node if the disk is broken.
		if r := n.raft.Load(); r != nil && r.CommitIndex() > synced && !n.store.Stalled() {
			if index := r.CommitIndex(); n.store.SyncCommitted(index) == nil {
				synced = index
			}
		}
	}
}
