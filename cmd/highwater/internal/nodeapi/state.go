package nodeapi

import (
	"cmp"
	"maps"
	"slices"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/quorum"
	"github.com/highwater/highwater/internal/version"
)

// State is what the nodes report about their cluster through their APIs.
type State struct {
	Views map[string]wire.Cluster // the cluster as each node sees it, by node ID
	// Failures says, by node ID, why each node that is not in Views gave no view.
	Failures map[string]string
	// Current is the most up-to-date view, by Raft term and commit index, among the nodes that belong to a cluster. It
	// is zero if no such node has responded.
	Current wire.Cluster
}

func NewState(views ...wire.Cluster) State {
	c := State{Views: map[string]wire.Cluster{}, Failures: map[string]string{}}
	for _, v := range views {
		c.Views[v.Node] = v
		order := cmp.Or(cmp.Compare(v.Term, c.Current.Term), cmp.Compare(v.CommitIndex, c.Current.CommitIndex))
		if v.ClusterID != "" && (c.Current.ClusterID == "" || order > 0 || order == 0 && v.Leader == v.Node) {
			c.Current = v
		}
	}
	return c
}

func (c State) Exists() bool    { return c.Current.ClusterID != "" }
func (c State) HasLeader() bool { return c.Current.Leader != "" }

func (c State) IsSplit() bool {
	for _, v := range c.Views {
		if v.ClusterID != "" && v.ClusterID != c.Current.ClusterID {
			return true
		}
	}
	return false
}

// Member returns the member with this ID, or a zero value.
func (c State) Member(id string) wire.Node {
	for _, n := range c.Current.Nodes {
		if n.ID == id {
			return n
		}
	}
	return wire.Node{}
}

func (c State) IsMember(id string) bool { return c.Member(id).ID != "" }

// Serves reports whether a node has responded at its configured address, and is a healthy member of a cluster that has
// a leader.
func (c State) Serves(id string) bool {
	return c.HasLeader() && c.Views[id].ClusterID != "" && c.Member(id).Healthy
}

func (c State) Votes(id string) bool {
	return c.Serves(id) && c.Member(id).Role != wire.RoleNonvoter
}

// OtherVersion returns the version that a node says it runs, if that is not the expected version.
func (c State) OtherVersion(id, expected string) string {
	for _, n := range c.Views[id].Nodes {
		if n.ID == id && !slices.Equal(version.Numbers(n.Version), version.Numbers(expected)) {
			return n.Version
		}
	}
	return ""
}

// Paused returns the nodes that report themselves as paused.
func (c State) Paused() (ids []string) {
	for _, id := range slices.Sorted(maps.Keys(c.Views)) {
		if slices.ContainsFunc(c.Views[id].Nodes, func(n wire.Node) bool { return n.ID == id && n.Paused }) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Grants reports whether a majority of the voters says that it is not paused.
func (c State) Grants() bool {
	unpaused := slices.DeleteFunc(VotersOf(c.Current), func(id string) bool { return c.Views[id].ClusterID == "" || slices.Contains(c.Paused(), id) })
	return len(unpaused) >= quorum.Of(len(VotersOf(c.Current)))
}

// WhyNotServing explains a node's state.
func (c State) WhyNotServing(id string) string {
	switch {
	case c.Failures[id] != "":
		return "its API cannot be used from here: " + c.Failures[id]
	case !c.IsMember(id):
		return "it has not joined a cluster"
	case !c.HasLeader():
		return "the cluster has no leader"
	case c.Member(id).Reason != "":
		return c.Member(id).Reason
	}
	return "it is not a healthy voter"
}

// VotersOf returns the IDs of the voters in a view.
func VotersOf(view wire.Cluster) (ids []string) {
	for _, n := range view.Nodes {
		if n.Role != wire.RoleNonvoter {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// LostTheirFiles returns the members that run although their data is gone.
func LostTheirFiles(view wire.Cluster) (ids []string) {
	for _, n := range view.Nodes {
		if n.FilesDisappeared {
			ids = append(ids, n.ID)
		}
	}
	return ids
}
