package lease

// Recovery is what a paused cluster knows toward finishing a recovery.
type Recovery struct {
	LastToken Token
	// AutoFloor is the automatic floor now. It is zero if the nodes' clocks disagree or are unset.
	AutoFloor Token
	// ClockDoubt says why AutoFloor may not be above every token that was issued, or is empty.
	ClockDoubt string
	// MaxFloor is the highest floor that is accepted without FloorRequest.Force.
	MaxFloor Token
	// Leases is the number of resources that are held.
	Leases int
	// Finished reports that the recovery was finished during this pause, and that the floor has not changed since.
	Finished bool
}
