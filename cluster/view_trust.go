package cluster

import "github.com/highwater/highwater/cluster/internal/peer"

// trustGainedIn returns the term of the last serving leader with which this process has caught up. It returns 0 if
// there is none, or if a later leader has replaced part of the log.
func (n *viewLayer) trustGainedIn() uint64 {
	n.freshness.mu.Lock()
	defer n.freshness.mu.Unlock()
	if term := n.freshness.reached.term; term != 0 && term >= n.transport.TrustLostIn() {
		return term
	}
	return 0
}

// isTrusted reports whether the process that has sent a status is trusted.
func isTrusted(s peer.Status) bool { return s.TrustGainedIn != 0 }
