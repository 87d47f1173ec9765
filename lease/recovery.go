package lease

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// Recovery holds the figures of a paused cluster that an operator needs to finish a recovery.
type Recovery struct {
	LastToken Token
	// AutoFloor is the automatic floor now. It is zero if the nodes' clocks disagree or are unset.
	AutoFloor Token
	// ClockDoubt says why AutoFloor may not be above every token that was issued, or is empty.
	ClockDoubt string
	// MaxFloor is the highest floor that is accepted without FloorRequest.Force.
	MaxFloor Token
	// Leases is the number of resources that are held. It omits leases that serve only as markers, such as those that
	// record a job's finished runs.
	Leases int
	// BlockedMS is how many milliseconds the last of the held resources would stay unavailable after finishing the
	// recovery, unless its lease is released.
	BlockedMS int64
	// Finished reports that the recovery was finished during this pause, and that the floor has not changed since.
	Finished bool
}

// FinishRequest finishes the recovery of a paused cluster.
type FinishRequest struct {
	FloorRequest
	// Starts maps a sequence's name to the lowest value at which it may be started. Each of these sequences is created
	// if the cluster does not have it, and stays frozen until it is started at that value or above.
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

// Pause lists the sequences that applications have asked for while paused nodes have stopped all grants.
type Pause struct {
	// RefusedStarts are the sequences that applications have tried to start, and of which the cluster knows no value.
	// Such a start could repeat values, so the nodes refuse to resume until each of these sequences has been given a
	// start.
	RefusedStarts []string
	// UnknownSequences are the sequences from which applications have requested values, and that the cluster does not
	// know.
	UnknownSequences []string
	// Listening is how much longer to wait before RefusedStarts and UnknownSequences count as complete. The nodes learn
	// of a sequence only when an application retries its request.
	Listening time.Duration
	// Overflowed are the nodes that have refused to start more sequences than they could record. RefusedStarts is then
	// incomplete.
	Overflowed []string
	// Unasked are the members that did not respond. The other fields lack what those members have recorded.
	Unasked []string
}

// Check returns a CodeRefused error if RefusedStarts or Overflowed is not empty.
func (p Pause) Check() error {
	if err := p.CheckStarts(); err != nil || len(p.Overflowed) == 0 {
		return err
	}
	return &Error{
		Code: CodeRefused, Applied: AppliedNo,
		Detail: "applications have tried to start more sequences than could be recorded on " + strings.Join(p.Overflowed, ", ") +
			", and those could repeat values",
		Procedure: "start every sequence that your applications start, above the highest value in your own data; " +
			"then run highwater resume --accept-overflow",
	}
}

// CheckStarts is like Check, but ignores Overflowed. It is for an operator who accepts that RefusedStarts is
// incomplete.
func (p Pause) CheckStarts() error {
	if len(p.RefusedStarts) == 0 {
		return nil
	}
	return &Error{
		Code: CodeRefused, Applied: AppliedNo,
		Detail:    "applications have tried to start these sequences, which could repeat values: " + strings.Join(p.RefusedStarts, ", "),
		Procedure: "finish the recovery with --sequence NAME=START for each, above the highest value in your own data",
	}
}
