package lostquorum

import (
	"cmp"
	"maps"
	"slices"

	"github.com/highwater/highwater/cmd/highwater/internal/nodeapi"
	"github.com/highwater/highwater/cmd/highwater/internal/recovery"
	"github.com/highwater/highwater/httpapi/wire"
)

// Where returns the nodes that satisfy a condition.
func (f *Facts) Where(condition func(*Node) bool) []*Node {
	return slices.DeleteFunc(slices.Clone(f.Nodes), func(n *Node) bool { return !condition(n) })
}

// Node returns the node with this ID, or nil.
func (f *Facts) Node(id string) *Node {
	if i := slices.Index(IDsOf(f.Nodes), id); i >= 0 {
		return f.Nodes[i]
	}
	return nil
}

func usable(nodes []*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return n.Unusable })
}

// IDsOf returns the nodes' IDs, or nil for no nodes.
func IDsOf(nodes []*Node) (ids []string) {
	for _, n := range nodes {
		ids = append(ids, n.ID)
	}
	return ids
}

// Leading returns the IDs of the nodes that know a leader. It omits a node if a majority of its cluster's voters run
// although their files have disappeared. That cluster needs a recovery, because it would be lost at the next restart.
func (f *Facts) Leading() (ids []string) {
	for _, id := range slices.Sorted(maps.Keys(f.Cluster.Views)) {
		if view := f.Cluster.Views[id]; view.Leader != "" && !recovery.IsMajority(nodeapi.LostTheirFiles(view), nodeapi.VotersOf(view)) {
			ids = append(ids, id)
		}
	}
	return ids
}

// WorkingNode returns a node of a working cluster that the latest recovery has not made, or "".
func (f *Facts) WorkingNode() string {
	for _, id := range f.Leading() {
		if !f.Lineage.Made(f.Cluster.Views[id].ClusterID) {
			return id
		}
	}
	return ""
}

// NewCluster returns the state that is reported by the nodes of the cluster that the latest recovery has made.
func (f *Facts) NewCluster() nodeapi.State {
	views := slices.SortedFunc(maps.Values(f.Cluster.Views), func(a, b wire.Cluster) int { return cmp.Compare(a.Node, b.Node) })
	return nodeapi.NewState(slices.DeleteFunc(views, func(v wire.Cluster) bool { return !f.Lineage.Made(v.ClusterID) })...)
}

// HasNewData reports whether a node's disk has the state of the cluster that the latest recovery has made.
func (f *Facts) HasNewData(n *Node) bool {
	return n.HasData && !n.Data.InMemory && f.Lineage.Made(n.Data.FoundCluster)
}

// Continues reports whether this run continues with the new cluster that the latest recovery has started. If it reports
// false, the run makes a new cluster from the beginning, because none was started or because that cluster is lost too.
func (f *Facts) Continues() bool {
	record, made := f.Lineage.Recovery, f.NewCluster()
	switch {
	case record.Phase < Started:
		return false
	case slices.ContainsFunc(f.Leading(), func(id string) bool { return made.Views[id].Leader != "" }):
		return true
	case record.Phase == Finished:
		return false
	case record.NewCluster == "" && !made.Exists():
		return f.Founders != nil && f.Founders.CanForm
	}
	// Find the nodes that have the new cluster's data. Include a crashing node whose data is unreadable, because the
	// data may only be locked.
	holders := IDsOf(f.Where(func(n *Node) bool { return f.HasNewData(n) || n.Crashing && n.Data.Problem != "" }))
	if made.Exists() {
		return recovery.IsMajority(holders, nodeapi.VotersOf(made.Current))
	}
	return holders != nil
}

// hasOldData reports whether a node has data that the new cluster cannot use.
func (f *Facts) hasOldData(n *Node) bool {
	if made := f.NewCluster(); n.Data.FoundCluster == "" {
		return n.HasData && made.HasLeader() && !made.IsMember(n.ID)
	}
	return !f.Lineage.Made(n.Data.FoundCluster)
}

// IsRewritten reports whether an interrupted recovery has already written the new cluster's data to n, fully or in
// part. Such data has never been used to grant a lease.
func (f *Facts) IsRewritten(n *Node) bool {
	record := f.Lineage.Recovery
	isNew := n.Data.FoundCluster == "" || n.Data.Paused && !slices.Contains(f.Lineage.Clusters, n.Data.FoundCluster)
	return record.Phase == Rewriting && record.Survivor == n.ID && n.HasData && isNew
}

// survivors returns the nodes whose disks have the lost cluster's state, the newest first.
func (f *Facts) survivors() []*Node {
	found := f.Where(func(n *Node) bool {
		restored := f.IsRewritten(n) && f.Lineage.Recovery.Source != FromSurvivor
		return n.Data.FoundCluster != "" && !n.Data.InMemory && !restored
	})
	slices.SortStableFunc(found, func(a, b *Node) int { return recovery.NewestFirst(a.Data.Report, b.Data.Report) })
	return found
}

func (n *Node) disk() recovery.Disk {
	return recovery.Disk{Node: n.ID, Report: n.Data.Report, Problem: n.Data.Problem}
}

func disksOf(nodes []*Node) (disks []recovery.Disk) {
	for _, n := range nodes {
		disks = append(disks, n.disk())
	}
	return disks
}

// InMemory returns the nodes that run although their files have disappeared.
func (f *Facts) InMemory() []*Node {
	return f.Where(func(n *Node) bool { return n.Data.InMemory })
}

// committedTerm returns the current Raft term of a node that runs without its files, if that node knows a leader, and
// otherwise 0. Entries have been committed in that term. So a disk whose log ends in an earlier term is older than the
// node's memory, however long that log is.
func (f *Facts) committedTerm(n *Node) uint64 {
	if view := f.Cluster.Views[n.ID]; n.Data.InMemory && view.Leader != "" {
		return view.Term
	}
	return 0
}

// memoryIsNewerThan reports whether a running node, or a backup that was saved from one, has entries that a disk lacks.
func (f *Facts) memoryIsNewerThan(disk Data) bool {
	isNewer := func(cluster string, term, index uint64) bool {
		return cluster == disk.FoundCluster && (term > disk.Term || index > disk.Index)
	}
	return slices.ContainsFunc(f.InMemory(), func(n *Node) bool { return isNewer(n.Data.FoundCluster, f.committedTerm(n), n.Data.Index) }) ||
		slices.ContainsFunc(f.Rescued, func(b *Backup) bool { return isNewer(b.ClusterID, b.term, b.Index) })
}

// prefersADisk reports whether the recovery begins from a survivor's disk rather than from a node's memory: the disk has
// the newest state, or has been chosen already.
func (f *Facts) prefersADisk() bool {
	survivors := f.survivors()
	isChosen := func(n *Node) bool { return n.ID == f.Survivor || f.IsRewritten(n) }
	return len(survivors) > 0 && (slices.ContainsFunc(survivors, isChosen) || !f.memoryIsNewerThan(survivors[0].Data))
}

// Source returns where the new cluster gets its state, or "" if the user must name a source.
func (f *Facts) Source() Source {
	switch {
	case f.Backup != nil:
		return FromBackup
	case f.WithoutBackup:
		return FromNothing
	case f.prefersADisk():
		return FromSurvivor
	case len(f.InMemory()) > 0 || f.Rescued != nil:
		return FromMemory
	}
	return ""
}

// Candidates returns the nodes on which the recovery could create the new cluster, the best first. Their order is
// certain only once all nodes are stopped, and their logs no longer change.
func (f *Facts) Candidates() []*Node {
	if f.Survivor != "" {
		return []*Node{f.Node(f.Survivor)}
	}
	if rewritten := f.Where(f.IsRewritten); len(rewritten) > 0 && (f.Source() != FromSurvivor || slices.Contains(f.survivors(), rewritten[0])) {
		return rewritten
	}
	if f.Source() == FromSurvivor {
		return f.survivors()
	}
	return usable(f.Nodes)[:1]
}
