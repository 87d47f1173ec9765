package conform

import (
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
)

// operations gives the scratch table each value of --operations that the user's tables have, and checks that exactly
// the listed operations need a token.
func (r *run) operations(table *ExemptTable) {
	lists := slices.SortedFunc(slices.Values(table.Operations), slices.Compare)
	for _, guarded := range slices.CompactFunc(lists, slices.Equal) {
		if len(guarded) == 0 {
			continue
		}
		r.err = r.attempt(func() error { return table.GuardOnly(r.ctx, guarded) })
		list := strings.Join(guarded, ",")
		resource := r.Resource + "/only-" + list
		a, b := r.acquirePair(resource, "")
		r.expectState(caseOperations, "", list+": B seals", resource, r.seal(b), writtenBy(b, ""))
		for _, w := range []struct {
			what, sql, result string
			guarded           bool
		}{
			{"insert", insertRow, "1/draft/a", slices.Contains(guarded, "insert")},
			{"update", update("value = 'paid'"), "1/paid/a", slices.Contains(guarded, "update")},
			{"delete", deleteRows, "", slices.Contains(guarded, "delete")},
		} {
			what := list + ": " + w.what
			steps := []exemptStep{{caseOperations, what + " by A, late", w.sql, []fence.Token{a}, rejected}}
			if w.guarded {
				steps = append(steps, exemptStep{caseOperations, what + " without a token", w.sql, nil, rejected},
					exemptStep{caseOperations, what + " by B", w.sql, []fence.Token{b}, w.result})
			} else {
				steps = append(steps, exemptStep{caseOperations, what + " without a token", w.sql, nil, w.result})
			}
			r.steps(resource, "", steps)
		}
	}
}
