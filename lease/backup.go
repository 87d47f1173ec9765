package lease

import "time"

// RestoreHolder is the holder of the leases with which a restore blocks the resources of those that it ends. Each starts
// a minimum hold that lasts until the ended lease's deadline and lock delay have passed.
const RestoreHolder = "highwater restore"

// RestoreRequest holds the options for restoring a backup.
type RestoreRequest struct {
	// AtLeast is a lower bound for the new floor. With zero, the known counters and the clock decide.
	AtLeast Token
	// OtherCluster allows a backup from a different cluster.
	OtherCluster bool
	// Force allows AtLeast to be more than MaxRaise above the automatic floor.
	Force bool
}

// Restored is the result of a restore.
type Restored struct {
	Floor  Floor
	Ended  int      // leases that were live
	Frozen []string // sequences that need a new start
	// BlockedFor is about how long the last resource stays blocked. See [RestoreHolder].
	BlockedFor time.Duration
}
