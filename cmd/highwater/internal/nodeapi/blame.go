package nodeapi

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/quorum"
)

// otherVoters returns the IDs of the voters other than id.
func (c State) otherVoters(id string) (ids []string) {
	for _, n := range c.Current.Nodes {
		if n.ID != id && n.Role != wire.RoleNonvoter {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// HasQuorumWithout reports whether the voters other than id that serve are a quorum. It also reports true for a cluster
// of one node.
func (c *Cluster) HasQuorumWithout(id string) bool {
	others := c.otherVoters(id)
	serving := slices.DeleteFunc(slices.Clone(others), func(id string) bool { return !c.Serves(id) || c.Views[id].Leader == "" })
	return len(c.Nodes) == 1 || len(serving) >= quorum.Of(len(others)+1)
}

// IsToBlame reports whether a running node is itself a reason why the cluster is not healthy.
func (c *Cluster) IsToBlame(id string) bool {
	if c.Serves(id) {
		return slices.ContainsFunc(c.Current.BrokenLinks, func(link wire.Link) bool { return link.From == id || link.To == id })
	}
	// Blame a silent node only if some other node responds. If none does, the fault may be in the operator's own
	// connection.
	if _, responds := c.Views[id]; !responds {
		return len(c.Views) > 0 || len(c.Nodes) == 1
	}
	others := c.otherVoters(id)
	responding := slices.DeleteFunc(slices.Clone(others), func(id string) bool { return c.Views[id].ClusterID == "" })
	// The node responds but does not serve. That is its own fault if there is a leader, or if enough voters respond to
	// elect one.
	return c.HasLeader() || len(responding)+1 >= quorum.Of(len(others)+1)
}

// OthersDown names the nodes other than id that do not serve.
func (c *Cluster) OthersDown(id string) string {
	var down []string
	for _, n := range c.Nodes {
		if n.ID != id && (c.Failures[n.ID] != "" || c.HasLeader() && !c.Serves(n.ID)) {
			down = append(down, n.ID)
		}
	}
	if down == nil {
		return "the cluster is not healthy"
	}
	return "another node does not serve (" + strings.Join(down, ", ") + ")"
}
