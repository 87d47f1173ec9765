package cluster

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/internal/quorum"
	"github.com/highwater/highwater/lease"
)

const seePaused = "see Nodes are paused in docs/incidents.md"

func (n *baseLayer) paused() bool { return n.cfg.Paused != nil && n.cfg.Paused() || n.store.Paused() }

// onlyJoins reports whether this node, while it is empty, must not help to form a cluster.
func (n *baseLayer) onlyJoins() bool { return n.cfg.Formed && !n.paused() }

// pauseRefusal returns the error that refuses grants because voters are paused, or nil. Grants stop if some voter is
// paused, and the unpaused voters that respond are not a majority. So one node that an operator forgot to pause issues
// nothing, even if it leads, and one node that is paused by mistake causes no outage.
func (n *baseLayer) pauseRefusal() *lease.Error {
	if !n.paused() && len(n.network.Paused()) == 0 {
		return nil
	}
	paused := n.blockingPauses(n.members().Voters())
	if paused == nil {
		return nil
	}
	e := unavailable("grants are paused on " + strings.Join(paused, ", "))
	e.Procedure = seePaused
	return e
}

// mayGrant reports whether neither this node nor the cluster is paused, and this node's state has been confirmed as
// current at least once since it started.
func (n *viewLayer) mayGrant() bool {
	return !n.paused() && n.age() != unknownAge && n.pauseRefusal() == nil
}

// blockingPauses returns the paused voters if they stop grants. It returns nil if the unpaused voters that respond are
// a majority. The voters named in absent count as not responding.
func (n *baseLayer) blockingPauses(voters member.List, absent ...string) (paused []string) {
	others, serving := n.network.Paused(), 0
	for _, m := range voters {
		self := m.ID == n.cfg.NodeID
		if self && n.paused() || slices.Contains(others, m.ServerID()) {
			paused = append(paused, m.ID)
		} else if _, responds := n.peers.Recent(m); self || responds && !slices.Contains(absent, m.ID) {
			serving++
		}
	}
	if serving >= quorum.Of(len(voters)) {
		return nil
	}
	return paused
}

// pauseWouldStopGrants checks whether changing the voters from before to after would stop grants, by leaving no
// unpaused majority. If so, it returns the paused voters. It returns nil if grants are stopped already, because a
// recovery must be able to change the members of a paused cluster.
func (n *baseLayer) pauseWouldStopGrants(before, after member.List, absent ...string) []string {
	if n.blockingPauses(before, absent...) != nil {
		return nil
	}
	return n.blockingPauses(after, absent...)
}

// effectOnPause says how a new voter would stop grants, or resume them without the operator's consent. It returns "" if
// it would do neither.
func (n *baseLayer) effectOnPause(voters member.List, newcomer member.Member) string {
	all := slices.Concat(voters, member.List{newcomer})
	before, after := n.blockingPauses(voters), n.blockingPauses(all)
	switch {
	case before == nil && after != nil:
		return "it is paused and grants would stop"
	// Grants are stopped now, but the unpaused voters would be a majority with the newcomer. Voters that do not respond
	// count as unpaused, because they may come back without a pause.
	case before != nil && len(all)-len(after) >= quorum.Of(len(all)):
		return "its vote could end the pause of " + strings.Join(before, ", ")
	}
	return ""
}
