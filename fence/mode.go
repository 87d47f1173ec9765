package fence

import "github.com/highwater/highwater/lease"

// Mode says what the guard of a table does with a write that it would reject.
type Mode string

const (
	// Enforce rejects a write that fails the guard's check.
	Enforce Mode = "enforce"
	// Report allows a write that fails the guard's check, and counts it. The guard's status shows the counts.
	Report Mode = "report"
)

// Check defaults an empty mode to Enforce, and rejects unknown modes.
func (m *Mode) Check() error {
	if *m == "" {
		*m = Enforce
	}
	if *m != Enforce && *m != Report {
		return lease.BadRequest("mode", "must be %s or %s, not %q", Enforce, Report, *m)
	}
	return nil
}
