package peer

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// RoleLeader is the value of Status.Role on a leader.
const RoleLeader = "leader"

// Status is what a node reports about itself. The Network fills in the fields up to TokenFloor.
type Status struct {
	ServerID  raft.ServerID `json:"server_id"`
	Run       string        `json:"run,omitempty"`        // an ID that is generated at each start of the process
	ClusterID string        `json:"cluster_id,omitempty"` // empty before bootstrap
	HTTPAddr  string        `json:"http_addr,omitempty"`
	// ClusterAddr is the advertised host:port.
	ClusterAddr string `json:"cluster_addr,omitempty"`
	Version     string `json:"version,omitempty"`
	WallMS      int64  `json:"wall_ms"` // the node's wall clock, Unix milliseconds
	HasState    bool   `json:"has_state"`
	// FeatureLevel is the highest level that the binary supports.
	FeatureLevel int `json:"feature_level,omitempty"`
	// ConfigIndex is the log index of the latest configuration that includes the node, or 0.
	ConfigIndex uint64 `json:"config_index,omitempty"`
	// Initial is the cluster's first configuration or, on a node without state, its --initial-cluster.
	Initial member.List `json:"initial,omitempty"`
	// TokenFloor is the value of --token-floor, until the cluster has a floor.
	TokenFloor string `json:"token_floor,omitempty"`

	// FormedMS is when the cluster was formed, in Unix milliseconds. Zero counts as long ago.
	FormedMS int64 `json:"formed_ms,omitempty"`
	// MemoryLimit is in bytes. Zero means none.
	MemoryLimit int64 `json:"memory_limit,omitempty"`
	// Commit is the Git commit that the binary was built from, if known.
	Commit string `json:"commit,omitempty"`
	// CertificateExpiry is when the first of the node's certificates expires.
	CertificateExpiry time.Time `json:"certificate_expiry,omitzero"`

	Role         string `json:"role,omitempty"` // leader or follower
	Leader       string `json:"leader,omitempty"`
	LeaderAddr   string `json:"leader_addr,omitempty"` // as announced by the leader
	Term         uint64 `json:"term,omitempty"`
	LastIndex    uint64 `json:"last_index,omitempty"`
	CommitIndex  uint64 `json:"commit_index,omitempty"`
	AppliedIndex uint64 `json:"applied_index,omitempty"`
	Digest       uint64 `json:"digest,omitempty"` // the digest of the state at AppliedIndex
	// TrustGainedIn is the term of the last serving leader with which this process has caught up. It is 0 if the node
	// may lack committed entries that it once had, as after every restart, which could be from an earlier copy of its
	// disk.
	TrustGainedIn uint64 `json:"caught_up_in,omitempty"`
	// History has a few committed entries, from which other nodes can tell whether this node's log has diverged from
	// theirs. It is empty on a node that is quarantined for divergence.
	History member.History `json:"history,omitempty"`
	// LastEntry is the last entry of the log. It is zero on a node that is quarantined for divergence.
	LastEntry member.Entry `json:"last_entry,omitzero"`
	// WouldDiscard means that the log ends with requests that this process appended as a leader, and has not committed.
	// If it won an election that may follow a restore of storage, it would discard them instead of committing them.
	WouldDiscard bool `json:"would_discard,omitempty"`
	// FirstUncommitted is the first entry that this process appended as a leader, and has not committed.
	FirstUncommitted member.Entry `json:"first_uncommitted,omitzero"`
	// MayCommit is the highest index that a follower has acknowledged to this leader, or has been sent on its
	// replication stream. The leader could still commit that far without sending anything more. It is 0 unless the
	// process leads.
	MayCommit uint64 `json:"may_commit,omitzero"`
	Healthy   bool   `json:"healthy,omitempty"`
	Reason    string `json:"reason,omitempty"` // why the node is unhealthy, or a warning
	// OwnReason is the part of Reason that is about this node. It is set only if ClusterWarning is set.
	OwnReason string `json:"own_reason,omitempty"`
	// ClusterWarning is the part of Reason that is a warning about the whole cluster, if any.
	ClusterWarning string `json:"cluster_warning,omitempty"`
	// Unreachable lists the voters that do not respond to this node, by node ID.
	Unreachable []string `json:"unreachable,omitempty"`
	// Paused means that the node is set to refuse grants, as during a recovery. The cluster issues tokens and sequence
	// values only while a majority of the voters is not paused.
	Paused bool `json:"paused,omitempty"`
	// RefusedSequences names sequences whose requests the node has refused while it was paused, as many as fit into a
	// handshake.
	RefusedSequences RefusedSequences `json:"refused_sequences,omitempty"`
	// LeaderPriority is the value of --leader-priority.
	LeaderPriority int `json:"leader_priority,omitempty"`
	// FilesDisappeared means that the node runs although files of its data directory are gone.
	FilesDisappeared bool `json:"files_disappeared,omitzero"`
	// SlowDisk means that the node warns about the latency of its writes.
	SlowDisk bool `json:"slow_disk,omitempty"`
	// Withheld is set by a leader. For each voter with a higher --leader-priority, by node ID, it says why the leader
	// does not transfer leadership to that voter yet.
	Withheld map[string]Withheld `json:"withheld,omitempty"`
	// Conflict is the latest sign of split brain that the node knows of.
	Conflict *Conflict `json:"called,omitempty"`

	// ForeignCluster is set by the receiver if the node at a member's address belongs to another cluster.
	ForeignCluster string    `json:"-"`
	received       time.Time // when the Monitor received the Status
}

// Clock returns a lower bound on what the node's wall clock shows now. The Status must come from the Monitor.
func (s Status) Clock() time.Time { return time.UnixMilli(s.WallMS).Add(time.Since(s.received)) }

// RefusedSequences names the sequences whose requests a node has refused because it was paused.
type RefusedSequences struct {
	Starts  []string `json:"starts,omitempty"`
	Unknown []string `json:"unknown,omitempty"` // unknown sequences whose values were requested
	// Overflowed means that Starts is incomplete. The list was full when the node refused to start another sequence
	// that could repeat values.
	Overflowed bool `json:"overflowed,omitzero"`
}

// Withheld says why the leader does not yet transfer leadership to a voter with a higher --leader-priority.
type Withheld struct {
	Reason string `json:"reason"`
	// Until is when the delay ends, by the leader's clock. It is zero if the delay lasts as long as Reason applies.
	Until time.Time `json:"until,omitzero"`
}

// Conflict reports a split brain: the leader of another cluster has dialed a node of this cluster, because it counts
// that node among its own members.
type Conflict struct {
	Node      string `json:"node"`
	ClusterID string `json:"cluster_id"` // the other cluster
	AgoMS     int64  `json:"ago_ms"`
	Stops     bool   `json:"stops,omitempty"` // the reporting node has stopped serving
}

// IsLeader reports whether the node leads its cluster.
func (s Status) IsLeader() bool { return s.Role == RoleLeader }

func (s *Status) markForeign(clusterID string) {
	s.Healthy, s.Reason, s.ForeignCluster = false, "it belongs to another cluster, "+clusterID, clusterID
	s.OwnReason, s.ClusterWarning, s.Withheld = "", "", nil
}

// HandleStatus sets the function that completes this node's Status. It must not block.
func (n *Network) HandleStatus(add func(*Status)) { n.addStatus.Store(add) }

// self returns the part of the Status that the Network knows.
func (n *Network) self(own member.Identity) Status {
	s := Status{
		ServerID:    own.ServerID(),
		Run:         n.run,
		ClusterID:   own.ClusterID,
		HTTPAddr:    n.cfg.HTTPAddr,
		ClusterAddr: n.Addr(),
		Version:     n.cfg.Version,
		WallMS:      n.cfg.Now().UnixMilli(),
		HasState:    own.ClusterID != "",
		Initial:     own.Initial,
		TokenFloor:  n.cfg.TokenFloor,

		FeatureLevel: n.cfg.FeatureLevel,
		Paused:       n.cfg.Paused != nil && n.cfg.Paused(),
	}
	withdrawn := own.Refused != "" || n.cfg.OnlyJoins != nil && n.cfg.OnlyJoins()
	// Only an empty node that may form a cluster reports its --initial-cluster. The other nodes in that list take the
	// report as consent to form a cluster with this node.
	if !s.HasState && !withdrawn {
		s.Initial = n.cfg.InitialCluster
	}
	if n.cfg.MemberAt != nil {
		s.ConfigIndex = n.cfg.MemberAt()
	}
	return s
}

func (n *Network) fullStatus(own member.Identity) Status {
	s := n.self(own)
	if add := n.addStatus.Load(); add != nil {
		add(&s)
	}
	return s
}

// The automatic token floor is computed from the wall clock. The declarations below serve to detect a wrong clock
// before a node sets that floor.

// earliestClock precedes any time that a correctly set clock can show.
var earliestClock = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// EarliestFloor is below every automatic floor.
var EarliestFloor = lease.AutoFloor(earliestClock.Unix() - 1)

// MaxClockSkew is the largest difference between nodes' clocks that allows an automatic floor.
const MaxClockSkew = 60 * time.Second

// CheckClock returns an error if the clock was never set.
func CheckClock(now time.Time) error {
	if !now.Before(earliestClock) {
		return nil
	}
	err := fmt.Errorf("--token-floor: auto requires a correct clock, but it is %s", now.UTC().Format(time.RFC3339))
	return hint.With(err, "set the clock, or pass --token-floor N with N above every token ever issued")
}

// ClockSkew returns a lower bound on the difference between the peer's clock and the local one. before and
// after are local readings taken around the query.
func (s Status) ClockSkew(before, after time.Time) time.Duration {
	theirs := time.UnixMilli(s.WallMS)
	// WallMS is rounded down by up to a millisecond.
	return max(0, before.Sub(theirs)-time.Millisecond, theirs.Sub(after))
}
