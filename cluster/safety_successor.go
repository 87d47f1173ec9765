package cluster

import (
	"errors"
	"slices"

	"github.com/highwater/highwater/cluster/internal/peer"
	"github.com/highwater/highwater/cluster/internal/storage"
)

// A cluster that was rebuilt from a backup, or from nothing, replaces its predecessors as a recovered survivor does: it
// tells their nodes to exit, and yields to no other cluster. But it may also be a rehearsal at the address of a member
// of the real cluster. So it takes over only once it may grant, and only if no older cluster's leader has called it.

// addPredecessors stores the clusters that are yet to be replaced, and returns all of those.
func addPredecessors(st *storage.Store, ids []string) ([]string, error) {
	all := storage.ReadNote[[]string](st, storage.NotePredecessors)
	known := len(all)
	for _, id := range ids {
		if !slices.Contains(all, id) && !slices.Contains(st.Identity().Replaces, id) {
			all = append(all, id)
		}
	}
	if len(all) == known {
		return all, nil
	}
	return all, st.SaveNote(storage.NotePredecessors, all)
}

// replacePredecessors waits until this cluster may take over, if it has predecessors. A failed write stops the node.
func (n *safetyLayer) replacePredecessors() {
	ids, err := addPredecessors(n.store, n.cfg.Replaces)
	ids = slices.DeleteFunc(ids, func(id string) bool { return id == n.store.Identity().ClusterID })
	if err != nil || len(ids) == 0 || !n.sleep(peer.RecentContact) { // a leader polls each member once a second
		return
	}
	for !n.mayGrant() || n.splitBrain.last.Load() != nil {
		if !n.sleep(peer.QuickPoll) {
			return
		}
	}
	if errors.Join(n.store.SaveFormed(0), n.store.AddReplaced(ids)) == nil &&
		n.store.SaveNote(storage.NotePredecessors, []string{}) == nil {
		n.logger.Info("this cluster now replaces its predecessors; their nodes are told to exit", "clusters", ids)
	}
}
