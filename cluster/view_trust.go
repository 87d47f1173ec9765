package cluster

import (
	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/fsm"
)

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

// isTrusted interprets a voter's status. Older versions do not report it, and an upgrade must not advance the floor.
func isTrusted(s peer.Status) bool { return s.TrustGainedIn != 0 || s.FeatureLevel < fsm.LevelRollback }

// peerTrusted implements raftnet.Transport.PeerTrusted. v0.10.0 and older report their trust only when they are polled.
func (n *viewLayer) peerTrusted(s peer.Status) bool {
	polled, _, _ := n.peers.Latest(member.NodeID(s.ServerID))
	return isTrusted(s) || polled.Run == s.Run && isTrusted(polled)
}
