package cluster

import "github.com/highwater/highwater/cluster/internal/peer"

// trustGainedIn returns the term of the last serving leader with which this process has caught up. A node may have
// started on an old copy of its disk, and so may lack data that it once stored. Catching up with a serving leader rules
// that out. The result is 0 if the process has not caught up yet, or if a later leader has replaced part of its log.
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
