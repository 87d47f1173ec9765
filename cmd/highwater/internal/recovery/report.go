package recovery

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// Report is the JSON output of highwater recover. Other releases read it, so its fields must stay.
type Report struct {
	// FoundCluster is the cluster ID in the data that the command has read.
	FoundCluster string `json:"old_cluster_id"`
	// NewCluster is the cluster ID that the command has written, if any.
	NewCluster string   `json:"cluster_id"`
	Members    []string `json:"members_before"`
	// Replaces has the IDs of the earlier clusters, for HIGHWATER_REPLACES. Use it rather than FoundCluster: if recover
	// runs twice, FoundCluster is the ID that the first run created, and not the ID of the original cluster.
	Replaces []string `json:"replaces,omitempty"`
	// Index is the index of the last log entry.
	Index uint64 `json:"index"`
	// Term is the Raft term of the last log entry.
	Term uint64 `json:"term"`
	// WrittenAt is when the last log entry was written, or zero if that is unknown.
	WrittenAt   time.Time   `json:"written_at,omitzero"`
	LastToken   lease.Token `json:"last_token"`
	Floor       lease.Token `json:"floor"`
	LeasesEnded int         `json:"leases_ended"`
	Paused      bool        `json:"paused,omitzero"`
}
