package chaos

import "github.com/highwater/highwater/internal/history"

// The parameters and results of [Check], which searches a run's recorded operations for violations.
type (
	Least     = history.Least
	Rules     = history.Rules
	Violation = history.Violation
)

// Check returns up to 50 violations in a history. It takes O(n log n) time, plus at most 5 s.
func Check(records []Record, rules Rules) []Violation { return history.Check(records, rules) }
