package lease

import (
	"cmp"
	"maps"
	"slices"
)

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

// FinishRequest finishes the recovery of a paused cluster.
type FinishRequest struct {
	FloorRequest
	// Starts has the lowest start of some sequences, by name. Each is created if it is unknown, and stays frozen until
	// it is started at that value or above.
	Starts map[string]Token
}

// Check returns a CodeBadRequest error if a field is invalid.
func (r FinishRequest) Check() error {
	for _, name := range slices.Sorted(maps.Keys(r.Starts)) {
		if err := cmp.Or(CheckName("starts", name), CheckToken("starts", r.Starts[name])); err != nil {
			return err
		}
	}
	return r.FloorRequest.Check()
}
