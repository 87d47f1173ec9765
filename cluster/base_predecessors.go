package cluster

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/cluster/internal/member"
	"github.com/highwater/highwater/cluster/internal/storage"
	"github.com/highwater/highwater/internal/hint"
)

// A rebuilt cluster tells the nodes of the cluster that it replaces to exit. A practice rebuild must not do that to
// production, but no node can tell it from a real rebuild whose old cluster was only cut off. So the operator names the
// replaced clusters, with Config.Replaces on every node. That setting is never stored, so that a data directory from a
// practice rebuild stays harmless if it is started with production's settings.

// loadPredecessors collects the IDs of the clusters that this cluster replaces. It fails if Config.Replaces names the
// node's own cluster.
func (n *baseLayer) loadPredecessors() error {
	if own := n.store.Identity().ClusterID; slices.Contains(n.cfg.Replaces, own) {
		return hint.With(fmt.Errorf("--replaces: names %s, the cluster of the data in %s", own, n.cfg.DataDir),
			"keep this node's data; to join the new cluster, move it aside; if the old cluster is to stay, remove its ID from the setting")
	}
	n.predecessors = slices.Concat(n.cfg.Replaces, storage.ReadNote[[]string](n.store, storage.NotePredecessors))
	return nil
}

// identity returns the stored identity. Once the node belongs to a cluster, its Replaces field also has n.predecessors,
// the old clusters that this cluster is configured to replace.
func (n *baseLayer) identity() member.Identity {
	id := n.store.Identity()
	if len(n.predecessors) > 0 && id.ClusterID != "" && !slices.Contains(n.predecessors, id.ClusterID) {
		id.Replaces = slices.Concat(id.Replaces, n.predecessors)
	}
	return id
}
