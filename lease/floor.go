package lease

import "time"

// Floor describes the token floor, which never decreases. New tokens are above it, as are the values of new
// sequences that have no explicit start.
type Floor struct {
	Floor     Token
	LastToken Token // the counter: the last token issued, or the floor
	// Held is how much longer grants are paused after the floor was set or raised.
	Held time.Duration
}

// MaxRaise is how far above the current automatic floor the floor may be raised without Force: about 48 days of
// tokens at the maximum rate. Skipped tokens can never be issued.
const MaxRaise = 1 << 40

// FloorRequest asks that the next token is larger than AtLeast.
type FloorRequest struct {
	AtLeast Token
	// Force allows AtLeast to be more than MaxRaise above the automatic floor.
	Force bool
}

// Check returns a CodeBadRequest error if a field is invalid.
func (r FloorRequest) Check() error { return CheckToken("at_least", r.AtLeast) }
