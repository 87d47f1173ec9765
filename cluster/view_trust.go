package cluster

import "github.com/highwater/highwater/cluster/internal/peer"

// trustGainedIn returns the term of the last serving leader with which this process has caught up. From then on, the
// node is sure to have everything that it ever stored, even if it started on an earlier copy of its disk. The result is
// 0 if it has not caught up yet, or if a later leader has replaced part of its log.
func (n *viewLayer) trustGainedIn() uint64 {
	n.freshness.mu.Lock()
	defer n.freshness.mu.Unlock()
	if term := n.freshness.reached.term; term != 0 && term >= n.transport.TrustLostIn() {
		return term
	}
	return 0
}

// isTrusted reports whether the node that sent s is sure to have every entry and vote that it ever stored.
func isTrusted(s peer.Status) bool { return s.TrustGainedIn != 0 }
