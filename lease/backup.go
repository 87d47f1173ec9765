package lease

import "time"

// RestoreRequest holds the options for restoring a backup.
type RestoreRequest struct {
	// AtLeast is a lower bound for the new floor. With zero, the floor depends only on the clock, the cluster's last
	// token and the backup's.
	AtLeast Token
	// OtherCluster allows a backup from a different cluster.
	OtherCluster bool
	// Force allows AtLeast to be more than MaxRaise above the automatic floor.
	Force bool
}

// Restored is the result of a restore.
type Restored struct {
	Floor Floor
	// Ended counts the resources whose leases can no longer be renewed. It omits leases that serve only as markers,
	// such as those that record a job's finished runs.
	Ended  int
	Frozen []string // sequences that need a new start
	// BlockedFor is about how long the last of the resources in Ended stays unavailable, unless its lease is released.
	BlockedFor time.Duration
}
