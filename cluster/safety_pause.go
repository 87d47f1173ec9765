package cluster

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/lease"
)

func (n *baseLayer) paused() bool { return n.cfg.Paused != nil && n.cfg.Paused() }

// pauseRefusal returns an error if the voters that respond are a majority only with paused ones. So a node that an
// operator forgot to pause issues nothing, even if it leads, and one that is paused by mistake causes no outage.
func (n *baseLayer) pauseRefusal() *lease.Error {
	ownPause, others := n.paused(), n.network.Paused()
	if !ownPause && len(others) == 0 {
		return nil
	}
	var paused []string
	voters, serving := n.members().Voters(), 0
	for _, m := range voters {
		self := m.ID == n.cfg.NodeID
		if self && ownPause || slices.Contains(others, m.ServerID()) {
			paused = append(paused, m.ID)
		} else if _, responds := n.peers.Recent(m); responds || self {
			serving++
		}
	}
	if len(paused) == 0 || serving > len(voters)/2 {
		return nil
	}
	e := unavailable("grants are paused on " + strings.Join(paused, ", "))
	e.Procedure = "see Nodes are paused in docs/incidents.md"
	return e
}
