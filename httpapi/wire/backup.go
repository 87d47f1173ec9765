package wire

import "github.com/highwater/highwater/lease"

// Restored is the response to a restore.
type Restored struct {
	Floor     lease.Token `json:"floor"`
	LastToken lease.Token `json:"last_token"`
	// LeasesEnded counts the resources whose leases can no longer be renewed. It omits leases that only store a fact,
	// such as the records of named runs.
	LeasesEnded int `json:"leases_ended"`
	// Frozen lists the sequences whose next value an operator must set.
	Frozen []string `json:"frozen"`
	// BlockedMS is about how long the last of the resources in LeasesEnded stays unavailable, unless its lease is
	// released.
	BlockedMS int64 `json:"blocked_ms,omitzero"`
}

// FromRestored converts the result of a restore to its response.
func FromRestored(r lease.Restored) Restored {
	return Restored{r.Floor.Floor, r.Floor.LastToken, r.Ended, append([]string{}, r.Frozen...), r.BlockedFor.Milliseconds()}
}
