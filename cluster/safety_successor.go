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
// A rehearsal can get that address later, so it also steps back for a leader that has run since before the takeover.

// takeover is what a cluster needs to step back. Its times are in Unix milliseconds.
type takeover struct {
	Clusters []string `json:"clusters"`
	AtMS     int64    `json:"at_ms"`
	FormedMS int64    `json:"formed_ms"`
}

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
	t := storage.ReadNote[takeover](n.store, storage.NoteTakeover)
	t = takeover{append(t.Clusters, ids...), n.cfg.Now().UnixMilli(), max(t.FormedMS, n.store.Formed())}
	if n.store.SaveNote(storage.NoteTakeover, t) == nil && errors.Join(n.store.SaveFormed(0), n.store.AddReplaced(ids)) == nil &&
		n.store.SaveNote(storage.NotePredecessors, []string{}) == nil {
		n.logger.Info("this cluster now replaces its predecessors; their nodes are told to exit", "clusters", ids)
	}
}

// spareRunningPredecessor undoes the takeover of the caller's cluster if that was never lost. Its call then counts as a
// split brain, in which this cluster is the newer one.
func (n *safetyLayer) spareRunningPredecessor(caller peer.Hello) error {
	t := storage.ReadNote[takeover](n.store, storage.NoteTakeover)
	age := max(0, n.cfg.Now().UnixMilli()-t.AtMS)
	if !caller.IsLeader() || caller.UptimeMS <= age || !slices.Contains(t.Clusters, caller.ClusterID) {
		return nil
	}
	n.logger.Error("this cluster no longer replaces its predecessor, whose leader has been running all along",
		"cluster", caller.ClusterID, "leader", caller.ServerID)
	return errors.Join(n.store.RemoveReplaced(caller.ClusterID), n.store.SaveFormed(t.FormedMS))
}
