package cluster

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

// brokenLinks returns the links between healthy voters that one of them reports as failed. This node's own are not
// among them, because a node that it cannot reach is not healthy.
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

// dnsWarning reports a member that responds only at a remembered address, or returns "".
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
