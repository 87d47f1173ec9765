package recovery

import (
	"time"

	"github.com/highwater/highwater/lease"
)

// Report is the JSON output of highwater recover. Other releases read it, so its fields must stay.
type Report struct {
	// FoundCluster is the ID in the data that the command has read. NewCluster is the ID that it has written, if any.
	FoundCluster string   `json:"old_cluster_id"`
	NewCluster   string   `json:"cluster_id"`
	Members      []string `json:"members_before"`
	// Replaces has the IDs of the earlier clusters, for HIGHWATER_REPLACES. Use it rather than FoundCluster: if recover
	// runs twice, FoundCluster is the ID that the first run created, and not the ID of the original cluster.
	Replaces []string `json:"replaces,omitempty"`
	// Index, Term and WrittenAt describe the last log entry. WrittenAt is zero if that is unknown.
	Index       uint64      `json:"index"`
	Term        uint64      `json:"term"`
	WrittenAt   time.Time   `json:"written_at,omitzero"`
	LastToken   lease.Token `json:"last_token"`
	Floor       lease.Token `json:"floor"`
	LeasesEnded int         `json:"leases_ended"`
	Paused      bool        `json:"paused,omitzero"`
}
