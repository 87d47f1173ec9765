package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/cluster/internal/bootstrap"
	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/quorum"
	"github.com/highwater/highwater/internal/version"
	"github.com/highwater/highwater/lease"
)

// Role is a node's role in the cluster.
type Role string

// The roles.
const (
	RoleLeader   Role = "leader"
	RoleFollower Role = "follower"
	RoleNonvoter Role = "nonvoter"
)

// Status is one node's view of the cluster.
type Status struct {
	ClusterID    string // empty before the cluster is formed
	Node         string
	Leader       string // empty while none is known
	Term         uint64
	CommitIndex  uint64
	AppliedIndex uint64 // the last entry in this node's state
	Digest       uint64 // the state's digest; equal on all nodes at the same index
	LastToken    lease.Token
	Floor        lease.Token
	FeatureLevel int // see package fsm
	Nodes        []NodeStatus
	// BrokenLinks lists the healthy voters that cannot connect to another healthy voter. They may fail to elect a
	// leader.
	BrokenLinks []Link
	// FrozenSequences is how many sequences issue nothing until they are restarted.
	FrozenSequences int
	// GrantsPaused reports that this node refuses grants because too many voters are paused.
	GrantsPaused bool
	// Full is empty unless requests are refused for lack of memory. It then names the members with the least memory.
	Full string
}

// NodeStatus is one node's view of a member.
type NodeStatus struct {
	ID          string
	HTTPAddr    string // empty while unknown
	ClusterAddr string
	Role        Role
	Healthy     bool
	Reason      string // why the member is unhealthy, or a warning
	// OwnReason is the part of Reason about the member itself. ClusterWarning is the rest, which every healthy node
	// repeats.
	OwnReason, ClusterWarning string
	// LastContact is the age of the query that Healthy is based on, or negative if the member has not responded.
	LastContact time.Duration
	// Lag is how many entries the member has yet to apply.
	Lag     uint64
	Version string
	Commit  string // empty if unknown
	// Cause classifies why the member is unreachable, such as "refused" or "certificate-expired". Reason has the
	// details.
	Cause string
	// CertificateExpiry is when the first of the member's certificates expires, or zero if that is unknown.
	CertificateExpiry time.Time
	// Paused is the last result of the member's Config.Paused that this node has seen.
	Paused bool
	// FilesDisappeared reports that the member runs although files of its data directory are gone, so that stopping it
	// can lose data.
	FilesDisappeared bool
	// LeaderPriority is the member's Config.LeaderPriority, or 0 if it has not responded.
	LeaderPriority int
	// HandoverWithheld says why the leader does not transfer leadership to this member, although the leader
	// priorities call for that: the member has a higher LeaderPriority, or the leader has a priority and a slow disk.
	HandoverWithheld string
	// HandoverWithheldUntil is when the reason in HandoverWithheld stops delaying the transfer, by the leader's clock.
	// It is zero if no end is known.
	HandoverWithheldUntil time.Time
}

// ExpiryWarning is how long before a certificate expires its node starts to warn.
const ExpiryWarning = 14 * 24 * time.Hour

var buildCommit = version.Commit()

// Names returns the IDs of this node and of the leader, which is empty if unknown.
func (n *Node) Names() (node, leader string) { return n.cfg.NodeID, n.leader.current().node }

// ClusterID returns the ID of this node's cluster, or "" before it has one.
func (n *Node) ClusterID() string { return n.store.Identity().ClusterID }

// Status returns this node's view without contacting any other.
func (n *Node) Status() Status {
	info := n.machine.Info()
	l := n.leader.current()
	// If this node is the leader but a write to its disk has stalled, report no leader. The node has stopped acting as
	// the leader, but Raft cannot step down until the write returns.
	if l.self && n.store.Stalled() {
		l = &leaderView{}
	}
	s := Status{
		ClusterID:    n.store.Identity().ClusterID,
		Node:         n.cfg.NodeID,
		Leader:       l.node,
		AppliedIndex: info.Index,
		Digest:       info.Digest,
		LastToken:    info.LastToken,
		Floor:        info.Floor,
		FeatureLevel: info.Level,

		FrozenSequences: info.Frozen,
	}
	r := n.raft.Load()
	if r == nil {
		for _, m := range n.initial {
			s.Nodes = append(s.Nodes, n.nodeStatus(m, RoleFollower, 0))
		}
		return s
	}
	s.Term, s.CommitIndex = r.CurrentTerm(), r.CommitIndex()
	s.GrantsPaused = n.pauseRefusal() != nil
	if n.machine.IsFull() {
		s.Full = n.whyFull()
	}
	committed, withheld := n.membership.committed().Members, n.withheldBy(l)
	for _, m := range n.members() {
		// Report a member as a voter only once its promotion is committed, because operators take a new voter as the
		// sign that they can safely stop another node.
		before, _ := committed.Find(m.ID)
		promoting := before.Instance == m.Instance && !before.Voter
		role := RoleFollower
		switch {
		case m.ServerID() == l.id:
			role = RoleLeader
		case !m.Voter || promoting:
			role = RoleNonvoter
		}
		node := n.nodeStatus(m, role, s.CommitIndex)
		node.HandoverWithheld, node.HandoverWithheldUntil = withheld[m.ID].Reason, withheld[m.ID].Until
		s.Nodes = append(s.Nodes, node)
	}
	slices.SortFunc(s.Nodes, func(a, b NodeStatus) int { return strings.Compare(a.ID, b.ID) })
	s.BrokenLinks = n.brokenLinks(s.Nodes)
	return s
}

// withheldBy returns, by node ID, why the leader l does not yet transfer leadership to each voter with a higher
// priority. For a remote leader, that is as of its last status.
func (n *Node) withheldBy(l *leaderView) map[string]peer.Withheld {
	if l.self {
		return n.preference.withheld.Load()
	}
	reported, _, _ := n.peers.Latest(l.node)
	return reported.Withheld
}

func (n *Node) nodeStatus(m member.Member, role Role, commit uint64) NodeStatus {
	s := NodeStatus{ID: m.ID, ClusterAddr: m.ClusterAddr, Role: role, LastContact: -1}
	if m.ID == n.cfg.NodeID {
		s.HTTPAddr, s.Version, s.Commit = n.cfg.HTTPAdvertise, n.cfg.Version, buildCommit
		var own peer.Status
		n.addHealth(&own)
		s.setHealth(own)
		// With an expired certificate, this node is unhealthy: open connections still work, but no peer accepts a new
		// one.
		if n.network.OwnExpiry() != "" {
			s.Healthy, s.Cause = false, peer.CauseCertificateExpired
		}
		s.LastContact, s.Paused, s.LeaderPriority = 0, n.paused(), n.cfg.LeaderPriority
		s.Lag = behind(commit, max(n.machine.Info().Index, n.membership.committed().Index))
		return s
	}
	if n.divergence.err() != nil {
		s.setUnhealthy("unknown, because "+n.cfg.NodeID+" has diverged and polls nobody; ask another node", peer.Failure{})
		return s
	}
	if f := n.network.LastFailure(m.ClusterAddr); f.Outdated {
		s.setUnhealthy("too old", f)
		s.Version = f.Version
		return s
	}
	reported, ago, ok := n.peers.Latest(m.ID)
	if !ok {
		s.setUnhealthy("no response yet from its --cluster-advertise, "+m.ClusterAddr, n.network.LastFailure(m.ClusterAddr))
		return s
	}
	s.HTTPAddr, s.Version, s.LastContact = reported.HTTPAddr, reported.Version, ago
	s.Commit, s.Paused, s.LeaderPriority = reported.Commit, reported.Paused, reported.LeaderPriority
	s.setHealth(reported)
	if ago >= peer.RecentContact {
		s.setUnhealthy("not responding", n.network.LastFailure(m.ClusterAddr))
	}
	// Compute the lag. The member's applied index is from the last poll, so a healthy member is compared with the
	// commit index in that same report, not with the current one. ConfigIndex counts as applied too, because
	// configuration entries do not advance AppliedIndex.
	if s.Healthy {
		commit = reported.CommitIndex
	}
	s.Lag = behind(commit, max(reported.AppliedIndex, reported.ConfigIndex))
	return s
}

func (s *NodeStatus) setHealth(reported peer.Status) {
	s.Healthy, s.Reason, s.CertificateExpiry = reported.Healthy, reported.Reason, reported.CertificateExpiry
	s.FilesDisappeared = reported.FilesDisappeared
	if s.OwnReason, s.ClusterWarning = reported.OwnReason, reported.ClusterWarning; s.ClusterWarning == "" {
		s.OwnReason = s.Reason
	}
}

func (s *NodeStatus) setUnhealthy(reason string, f peer.Failure) {
	if f.Cause != "" {
		reason += ": " + f.Detail
	}
	s.Healthy, s.Cause, s.Reason, s.OwnReason, s.ClusterWarning = false, f.Cause, reason, reason, ""
	s.FilesDisappeared = false // the old value may be outdated, because the member may have stopped
}

// behind returns how far applied lags commit. The two may have been read at different times.
func behind(commit, applied uint64) uint64 { return commit - min(commit, applied) }

// addStatus completes the status that this node reports to its peers.
func (n *Node) addStatus(s *peer.Status) {
	info := n.machine.Info()
	l := n.leader.current()
	s.Role, s.Leader, s.LeaderAddr = string(RoleFollower), l.node, n.network.Addresses.Announced(l.id)
	if n.divergence.err() == nil {
		// A quarantined node reports no state or log, so that its diverged state never counts against a healthy node.
		s.AppliedIndex, s.Digest = info.Index, info.Digest
		s.History, s.LastEntry, s.TrustGainedIn = n.store.History(), n.store.LastEntry(), n.trustGainedIn()
	}
	n.addHealth(s)
	s.Commit = buildCommit
	s.FormedMS = n.store.Formed()
	s.MemoryLimit = n.cfg.MemoryLimit
	s.LeaderPriority, s.SlowDisk = n.cfg.LeaderPriority, n.disk.warning() != ""
	if info.Floor > 0 {
		s.TokenFloor = "" // the cluster has its floor, so peers need not compare --token-floor any more
	}
	s.Conflict, s.RefusedSequences = n.splitBrain.report(), n.refused.share()
	s.Unreachable = n.unreachableVoters()
	r := n.raft.Load()
	if r == nil {
		return
	}
	s.Term, s.LastIndex, s.CommitIndex = r.CurrentTerm(), r.LastIndex(), r.CommitIndex()
	// Read MayCommit, the highest index that this node could still commit as the leader, before FirstUncommitted. If
	// MayCommit is 0, this node does not lead, so the entries that are then found uncommitted stay uncommitted.
	s.MayCommit = n.transport.MayCommit()
	s.WouldDiscard, s.FirstUncommitted = n.transport.WouldDiscard(), n.transport.FirstUncommitted()
	if l.self {
		s.Role, s.Withheld = peer.RoleLeader, n.preference.withheld.Load()
	}
}

// readyAge is how old a node's state may be while the node counts as ready. The limit is four Raft timeouts if that is
// longer.
const readyAge = 2 * time.Second

// Ready returns nil if the node can serve requests, or else a *lease.Error with the reason. It does no I/O.
func (n *Node) Ready() error {
	err := n.checkLocal()
	if err == nil {
		err = n.checkReplication()
		if differing := n.divergence.dissenters.Load(); err != nil && len(differing) > 0 {
			err = hint.With(fmt.Errorf("%w, and its state differs from that of %s", err, strings.Join(differing, ", ")),
				seeDivergence)
		}
	}
	if err == nil {
		return nil
	}
	e := unavailable(err.Error())
	e.Leader, e.Procedure = n.leader.current().node, hint.Of(err)
	if n.disk.filesDisappeared() {
		e.Reason = lease.ReasonFilesDisappeared
	}
	return e
}

func (n *Node) checkLocal() error {
	switch {
	case n.Err() != nil:
		return fmt.Errorf("the node has failed: %w", n.Err())
	case n.divergence.err() != nil:
		return n.divergence.err()
	case n.store.Identity().ClusterID == "" && n.onlyJoins():
		return bootstrap.ErrFormed
	case !n.store.Identity().Bootstrapped:
		return errors.New("waiting to form or join a cluster")
	case n.raft.Load() == nil:
		return errors.New("the node is loading its state")
	case n.store.Stalled():
		return fmt.Errorf("a write to the disk of %s has been pending for more than %v",
			n.cfg.DataDir, storage.StallTimeout)
	}
	if err := n.disk.problem.Load(); err != nil {
		return err
	}
	if e := n.splitBrain.refusal(); e != nil {
		return hint.With(errors.New(e.Detail), "%s", e.Procedure)
	}
	return nil
}

func (n *Node) checkReplication() error {
	l, r := n.leader.current(), n.raft.Load()
	switch {
	case n.transport.Refuses(r.CurrentTerm()):
		return hint.With(errors.New("the leader's log contradicts committed entries"), seeRollback)
	case !l.known() && n.locator.Unreachable():
		return fmt.Errorf("%w, and this node is unreachable at its --cluster-advertise, %s",
			errNoLeader, n.network.Addr())
	case !l.known() && n.machine.Info().Index == 0 && r.LastIndex() > 1:
		return fmt.Errorf("%w, so the log up to entry %d is not applied yet", errNoLeader, r.LastIndex())
	case !l.known():
		return errNoLeader
	case l.self && !n.established():
		return errors.New("the node is taking over leadership")
	}
	if p := n.proposer.Load(); p != nil && p.stalls.Load() > 0 {
		return fmt.Errorf("the leader has made no progress for %v", n.stallTimeout())
	} else if p != nil && p.unconfirmed.Load() {
		return errors.New("no majority has confirmed the leader's state")
	}
	if age := n.age(); age > max(readyAge, 4*n.cfg.RaftTimeout) {
		if err := n.forwardClient.dialErr.Load(); err != nil && !l.self {
			return fmt.Errorf("the leader, %s, is unreachable: %w", l.node, err)
		}
		if age == unknownAge {
			return errors.New("the node has not caught up with the leader yet")
		}
		return fmt.Errorf("the node has not caught up with the leader for %v", age.Round(time.Millisecond))
	}
	if !n.machine.Info().FloorSet {
		return errors.New("the cluster has no token floor yet")
	}
	return nil
}

// addHealth sets in s whether this node is healthy and why not, its warnings, and when its first certificate expires.
func (n *Node) addHealth(s *peer.Status) {
	healthy, reason := n.health()
	expiring, expiry := n.expiryWarning()
	reason, configured := joinReasons(expiring, reason, n.disk.warning(), n.dnsWarning()), ""
	// The warnings are truncated, because they travel in every handshake.
	if n.cfg.Warnings != nil {
		configured = strings.ToValidUTF8(fmt.Sprintf("%.2000s", strings.Join(n.cfg.Warnings(), "; ")), "?")
	}
	if why := n.unprotected(); healthy && why != "" {
		s.OwnReason, s.ClusterWarning = joinReasons(reason, configured), unprotectedWarning(why)
	}
	s.Healthy, s.Reason, s.CertificateExpiry = healthy, joinReasons(reason, s.ClusterWarning, configured), expiry
	s.FilesDisappeared = n.disk.filesDisappeared()
}

func joinReasons(reasons ...string) string {
	return strings.Join(slices.DeleteFunc(reasons, func(r string) bool { return r == "" }), "; ")
}

func (n *Node) expiryWarning() (warning string, expiry time.Time) {
	if n.cfg.Expiry == nil {
		return "", expiry
	}
	certificate, expiry := n.cfg.Expiry()
	if left := time.Until(expiry); left < ExpiryWarning {
		verb := "expires"
		if left < 0 {
			verb = "expired"
		}
		warning = fmt.Sprintf("its %s %s at %s", certificate, verb, expiry.UTC().Format(time.RFC3339))
	}
	return warning, expiry
}

// health extends Ready with checks of the node's settings. For a healthy node, reason is a warning or empty.
func (n *Node) health() (healthy bool, reason string) {
	if e, ok := errors.AsType[*lease.Error](n.Ready()); ok {
		return false, strings.TrimSuffix(e.Detail+"; "+e.Procedure, "; ")
	}
	if n.locator.Taken() {
		return false, "another node responds at its --cluster-advertise, " + n.network.Addr()
	}
	if differing := n.divergence.dissenters.Load(); len(differing) > 0 {
		return true, "its state differs from that of " + strings.Join(differing, ", ") + "; " + seeDivergence
	}
	members, listed := n.members(), 0
	for _, m := range members {
		if _, ok := n.initial.Find(m.ID); ok {
			listed++
		}
	}
	if len(n.initial) > 0 && listed < quorum.Of(len(members)) {
		return true, fmt.Sprintf("its --initial-cluster lists %d of %d members, which risks split brain; set it to %s",
			listed, len(members), members)
	}
	return true, ""
}

// A follower stays healthy as long as it reaches the leader. An election needs the links between followers too, so
// each node reports which voters it cannot reach.

// Link is one direction between two nodes, by node ID.
type Link struct{ From, To string }

// unreachableVoters returns the voters that have not responded to this node recently.
func (n *Node) unreachableVoters() (ids []string) {
	for _, m := range n.members().Voters().Without(n.cfg.NodeID) {
		if _, ok := n.peers.Recent(m); !ok {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// brokenLinks returns the links between healthy voters that one of them reports as failed. This node's own links are
// not included, because a node that it cannot reach is not healthy.
func (n *Node) brokenLinks(nodes []NodeStatus) (links []Link) {
	counts := map[string]bool{}
	for _, node := range nodes {
		counts[node.ID] = node.Healthy && node.Role != RoleNonvoter
	}
	for _, from := range nodes {
		reported, _, _ := n.peers.Latest(from.ID)
		for _, to := range reported.Unreachable {
			if from.ID != n.cfg.NodeID && counts[from.ID] && counts[to] {
				links = append(links, Link{from.ID, to})
			}
		}
	}
	return links
}

// dnsWarning returns a warning if the lookup of a member's host name fails, so that this node reaches the member only
// at its last known IP address. Otherwise it returns "".
func (n *Node) dnsWarning() string {
	for _, m := range n.members().Without(n.cfg.NodeID) {
		if _, responds := n.peers.Recent(m); responds {
			if failure := n.network.LookupFailure(m.ClusterAddr); failure != "" {
				return "it reaches " + m.ID + " at its last known address: " + failure
			}
		}
	}
	return ""
}
