package lostquorum

import (
	"context"
	"net"
	"slices"

	"github.com/highwater/highwater/lease"
)

// Lineage is the history of a cluster's IDs and recoveries. It holds no secret.
//
// highwater apply stores it in the cluster's directory. It also stores a copy on each machine of a recovery, in case
// the user does not commit or back up the changed directory. On Kubernetes, it is stored in the StatefulSet.
type Lineage struct {
	Version int `json:"version"`
	// Serial rises with each change of the field Recovery. Among the stored copies of a Lineage, the newest therefore
	// has the highest Serial.
	Serial int `json:"serial"`
	// Clusters are the IDs that the cluster has had.
	Clusters []string `json:"clusters"`
	// Starts has, for each sequence, the latest start value that an earlier recovery was given. The sequence may have
	// issued that value and higher values, so a later recovery needs a higher start.
	Starts map[string]lease.Token `json:"starts,omitempty"`
	// Abandoned are the addresses that nodes have moved away from during an unfinished recovery. The cluster's directory no
	// longer lists them.
	Abandoned []GivenUp `json:"abandoned,omitempty"`
	Recovery  Record    `json:"recovery,omitzero"`
}

// GivenUp is the address of a machine that must not run its node again.
type GivenUp struct {
	Node string `json:"node"`
	// API and Cluster are the host:port addresses of the node's HTTP API and of its port for other nodes.
	API     string `json:"api"`
	Cluster string `json:"cluster"`
}

// Host returns the machine's host, without the port.
func (g GivenUp) Host() string {
	host, _, _ := net.SplitHostPort(g.Cluster)
	return host
}

// AddCluster adds an ID to Clusters, unless it is empty or already there.
func (h *Lineage) AddCluster(id string) {
	if id != "" && !slices.Contains(h.Clusters, id) {
		h.Clusters = append(h.Clusters, id)
	}
}

// Made reports whether the latest recovery has made the cluster with this ID.
func (h *Lineage) Made(id string) bool {
	r := h.Recovery
	return id != "" && r.Phase >= Started && (id == r.NewCluster || r.NewCluster == "" && !slices.Contains(h.Clusters, id))
}

// Save changes the record of the latest recovery, and stores it.
func Save(ctx context.Context, site Site, change func(*Record)) error {
	if err := site.CheckLocks(ctx); err != nil {
		return err
	}
	h := site.Facts().Lineage
	change(&h.Recovery)
	if !h.Recovery.IsPending() {
		h.Abandoned = nil
	}
	h.Serial++
	return site.StoreLineage(ctx)
}
