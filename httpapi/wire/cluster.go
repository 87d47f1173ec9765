package wire

import (
	"slices"

	"github.com/highwater/highwater/lease"
)

// Cluster is the response to GET /v1/cluster. It is one node's local view, so it is available without a leader.
type Cluster struct {
	ClusterID string `json:"cluster_id"`
	// Node is the ID of the node that responded.
	Node string `json:"node"`
	// Leader is a node ID, absent when none is known.
	Leader       string      `json:"leader,omitzero"`
	Term         uint64      `json:"term"`
	CommitIndex  uint64      `json:"commit_index"`
	LastToken    lease.Token `json:"last_token"`
	Floor        lease.Token `json:"floor"`
	FeatureLevel int         `json:"feature_level"`
	// AppliedIndex is the index of the last log entry that this node has applied.
	AppliedIndex uint64 `json:"applied_index,omitzero"`
	// Digest is the digest of this node's state at AppliedIndex. Nodes at the same index have the same digest unless
	// one has diverged.
	Digest string `json:"digest,omitzero"`
	Nodes  []Node `json:"nodes"`
	// BrokenLinks lists the healthy voters that cannot connect to another healthy voter.
	BrokenLinks []Link `json:"broken_links,omitempty"`
	// FailureTolerance is the server's result of [Cluster.Tolerance].
	FailureTolerance *int `json:"failure_tolerance,omitzero"`
	// GrantsPaused reports that this node refuses grants because too many voters are paused.
	GrantsPaused bool `json:"grants_paused,omitzero"`
	// Full is empty unless requests are refused for lack of memory. It then names the members with the least memory.
	Full string `json:"full,omitzero"`
	// FrozenSequenceCount is the number of frozen sequences, which issue nothing until an operator sets their next
	// value.
	FrozenSequenceCount int `json:"frozen_sequence_count,omitzero"`
	// KeysDigest is equal on nodes that have the same API keys, permissions and quotas. It is "none" on a node without
	// an auth file.
	KeysDigest string `json:"keys_digest,omitzero"`
}

// Link is one direction between two nodes, by node ID.
type Link struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// Tolerance returns how many more voters can fail before grants stop, or 0 without a leader. It counts the largest
// group of healthy voters that all reach one another, because only such a group is sure to elect a leader. Paused
// voters do not count, because grants need a majority of unpaused voters.
func (c Cluster) Tolerance() int {
	if c.Leader == "" {
		return 0
	}
	voters, healthy := 0, []string(nil)
	for _, n := range c.Nodes {
		if n.Role != RoleNonvoter {
			voters++
			if n.Healthy && !n.Paused {
				healthy = append(healthy, n.ID)
			}
		}
	}
	return spareNodes(healthy, c.BrokenLinks, voters/2+1)
}

// spareNodes returns how many nodes can fail before the quorum is lost. It finds the largest group of nodes with no
// broken link among them, and returns the group's size minus quorum, or 0.
func spareNodes(nodes []string, broken []Link, quorum int) int {
	if len(nodes) <= quorum {
		return 0
	}
	for _, link := range broken {
		from, to := slices.Index(nodes, link.From), slices.Index(nodes, link.To)
		if from >= 0 && to >= 0 {
			without := func(i int) int { return spareNodes(slices.Concat(nodes[:i], nodes[i+1:]), broken, quorum) }
			return max(without(from), without(to))
		}
	}
	return len(nodes) - quorum
}

// Node is one member of a cluster.
type Node struct {
	ID          string `json:"id"`
	HTTPAddr    string `json:"http_addr"`
	ClusterAddr string `json:"cluster_addr"`
	Role        Role   `json:"role"`
	Healthy     bool   `json:"healthy"`
	// Reason says why the node is not healthy, or is a warning.
	Reason string `json:"reason,omitzero"`
	// OwnReason is the part of Reason that is about this node.
	OwnReason string `json:"own_reason,omitzero"`
	// ClusterWarning is the part of Reason that is about the whole cluster, so every healthy node reports it.
	ClusterWarning string `json:"cluster_warning,omitzero"`
	// Cause classifies why the node is unreachable: refused, timeout, dns, closed, certificate-expired,
	// certificate-untrusted, certificate-name or other. Later versions may add values.
	Cause string `json:"cause,omitzero"`
	// CertificateExpiresAt is when the first of the node's certificates expires, in RFC 3339 format.
	CertificateExpiresAt string `json:"certificate_expires_at,omitzero"`
	// LastContactMS is the time since the responding node last heard from this member, in milliseconds, or null if it
	// never has.
	LastContactMS *int64 `json:"last_contact_ms"`
	// Lag is how many log entries this member is behind the commit index.
	Lag     uint64 `json:"lag"`
	Version string `json:"version"`
	// Commit is the Git commit that the node was built from, if known.
	Commit string `json:"commit,omitzero"`
	// Paused reports that the node was started with --paused or recovered, and has not been resumed.
	Paused bool `json:"paused,omitzero"`
	// FilesDisappeared reports that the node runs although files of its data directory are gone. It may have the only
	// copy of the data.
	FilesDisappeared bool `json:"files_disappeared,omitzero"`
	// LeaderPriority is the node's --leader-priority.
	LeaderPriority int `json:"leader_priority,omitzero"`
	// HandoverWithheld says why the leader does not transfer leadership to the node, although priorities call for that.
	HandoverWithheld string `json:"handover_withheld,omitzero"`
	// HandoverWithheldUntil is when the leader stops delaying the transfer of leadership to this node, in RFC 3339
	// format. It is absent if the delay has no fixed end, and lasts as long as the cause in HandoverWithheld.
	HandoverWithheldUntil string `json:"handover_withheld_until,omitzero"`
}

// Role is a member's role in Raft.
type Role string

// The roles.
const (
	RoleLeader   Role = "leader"
	RoleFollower Role = "follower"
	RoleNonvoter Role = "nonvoter"
)
