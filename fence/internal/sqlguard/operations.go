package sqlguard

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// The operations that can need a token.
const (
	Insert = "insert"
	Update = "update"
	Delete = "delete"
)

var operations = []string{Insert, Update, Delete}

// checkOperations validates o.Operations, and normalizes it: to lower case and a fixed order, or to nil if it lists all
// three operations.
func checkOperations(o *fence.TableOptions) error {
	if o.Operations == nil {
		return nil
	}
	const allowed = "must list one or more of insert, update and delete"
	var named []string
	for _, given := range o.Operations {
		name := strings.ToLower(strings.TrimSpace(given))
		if !slices.Contains(operations, name) {
			return lease.BadRequest("operations", allowed+", not %q", given)
		}
		named = append(named, name)
	}
	switch {
	case len(named) == 0:
		return lease.BadRequest("operations", allowed)
	case len(o.Columns) > 0 && !Guards(named, Update):
		return lease.BadRequest("columns", "requires update among the operations; without it, no UPDATE needs a token")
	case o.AllowInsert && !Guards(named, Insert):
		return lease.BadRequest("allow-insert", "requires insert among the operations; without it, no INSERT needs a token")
	}
	o.Operations = slices.DeleteFunc(slices.Clone(operations), func(name string) bool { return !Guards(named, name) })
	if len(o.Operations) == len(operations) {
		o.Operations = nil
	}
	return nil
}

// Guards reports whether an operation, such as "insert", needs a token in a table. guarded lists the table's operations
// that need a token, in lower case. An empty list means that all do.
func Guards(guarded []string, operation string) bool {
	return len(guarded) == 0 || slices.Contains(guarded, operation)
}

// DescribeOperations returns a message for the user, which says that only the operations in guarded need a token.
func DescribeOperations(guarded []string) string {
	return "a token is needed only to " + strings.Join(guarded, " or ") + " rows"
}

// Replaceable reports whether REPLACE, which deletes and inserts, can have the effect of a guarded update without a
// token.
func Replaceable(e fence.Exemptions) bool {
	freeInsert := e.AllowInsert || !Guards(e.Operations, Insert)
	return Guards(e.Operations, Update) && !Guards(e.Operations, Delete) && freeInsert
}

// ReplaceWeakness is the finding about a table that is [Replaceable].
const ReplaceWeakness = "REPLACE can overwrite a row without a token; add delete to --operations"
