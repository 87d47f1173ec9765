package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
)

// restoredMajority ends the reason for quarantining a node that kept newer data than the others.
const restoredMajority = "their storage was restored from earlier copies, and this node keeps the newer data"

// branchWatch notices that the other voters continue from an earlier point of the log than this node has reached.
// The transport keeps the two branches apart in the meantime; see raftnet/committed.go.
type branchWatch struct {
	node *Node
	// This entry was known to be committed at that time.
	index, term uint64
	at          time.Time
}

// check returns the voters whose logs contradict this node's and, if they are a majority, the reason to quarantine it.
func (b *branchWatch) check(voters member.List) (opposed []string, reason string) {
	n := b.node
	// The entry must stay the same until a poll that began later has returned.
	if time.Since(b.at) > 2*peer.PollInterval {
		if index, term := n.transport.Committed(); index > b.index {
			b.index, b.term, b.at = index, term, time.Now()
		}
	}
	l, conflict := n.leader.current(), n.transport.ConflictTerm()
	var lacking []string // a minority may just be lagging
	for _, m := range voters.Without(n.cfg.NodeID) {
		_, later := n.peers.Since(m, b.at) // first, because the status only gets newer
		s, recent := n.peers.Recent(m)
		switch {
		case !recent:
		case l.self && s.ConflictTerm == l.term, conflict != 0 && s.CaughtUpIn == conflict:
			opposed = append(opposed, m.ID)
		case later && s.CaughtUpIn != 0 && (s.Term < b.term || s.LastIndex < b.index):
			lacking = append(lacking, m.ID)
		}
	}
	if all := slices.Sorted(slices.Values(append(lacking, opposed...))); len(all) > len(voters)/2 {
		reason = fmt.Sprintf("%s continue without entries that it knows to be committed: %s",
			strings.Join(all, ", "), restoredMajority)
	}
	return opposed, reason
}

// syncInterval bounds how much of the log a node can have seen committed without knowing that after a power failure.
const syncInterval = time.Second

// syncCommitted makes the commit index durable while the node runs. A write of the log stores only the index that was
// known before it, and without an fsync.
func (n *Node) syncCommitted() {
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
