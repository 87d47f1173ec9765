package chaos

import (
	"time"
	"unsafe"

	"github.com/highwater/highwater/internal/history"
)

// Least is the minimum number of successful records of each type. An empty history proves nothing.
type Least map[Op]int

// Rules are the parameters of a check.
type Rules struct {
	Least Least
	// Late is how long an unrenewed lease may outlive its TTL, excluding outages. Zero disables I5.
	Late time.Duration
	// Availability checks that managed leases survive and streams keep up. The history must contain every fault.
	Availability bool
}

// Violation is a broken invariant and the records that show it.
type Violation struct {
	Invariant string   `json:"invariant"` // I1 to I8, or another name listed in README.md
	Detail    string   `json:"detail"`
	Records   []Record `json:"records,omitzero"`
}

func (v Violation) String() string {
	text := v.Invariant + ": " + v.Detail
	for _, r := range v.Records {
		text += "\n\t" + r.String()
	}
	return text
}

// Check returns up to 50 violations in a history. It takes O(n log n) time, plus at most 5 s.
func Check(records []Record, rules Rules) (found []Violation) {
	inner := history.Rules{Least: map[history.Op]int{}, Late: rules.Late, Availability: rules.Availability}
	for op, n := range rules.Least {
		inner.Least[history.Op(op)] = n
	}
	for _, v := range history.Check(convert[history.Record](records), inner) {
		found = append(found, Violation{v.Invariant, v.Detail, convert[Record](v.Records)})
	}
	return found
}

// convert changes the type of a history without copying it. Both types are history.Fields of strings, and so
// have the same layout. An alias would be simpler, but would change the identity of an exported type.
func convert[To, From Record | history.Record](records []From) []To {
	return unsafe.Slice((*To)(unsafe.Pointer(unsafe.SliceData(records))), len(records))
}
