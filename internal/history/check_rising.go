package history

import (
	"cmp"
	"maps"
	"slices"
)

// CheckRising checks only that tokens and sequence values rise, and that none is issued twice (the invariants I1 and I8
// in docs/internals/architecture.md). That must hold even if the cluster forgets leases and idempotency keys, as it
// does when its volumes are restored from earlier copies.
func CheckRising(records []Record) []Violation {
	type counter struct{ invariant, name string }
	type issue struct {
		request string
		first   int64
	}
	var f findings
	// request returns an identifier that all attempts of one request share.
	request := func(r *Record) string {
		if r.Op == OpAcquire {
			return r.Holder
		}
		return cmp.Or(r.Key, r.String())
	}
	asked := map[string]int64{} // when each request's first attempt began; its response may have been lost
	for i := range records {
		if r := &records[i]; r.Op == OpAcquire || r.Op == OpNext {
			if at, found := asked[request(r)]; !found || r.Invoke < at {
				asked[request(r)] = r.Invoke
			}
		}
	}
	spans, seen := map[counter][]span{}, map[issue]bool{}
	for i := range records {
		r := &records[i]
		if r.Outcome != OK || r.Op != OpAcquire && r.Op != OpNext {
			continue
		}
		c, s := counter{"I1", "tokens"}, span{asked[request(r)], r.Return, int64(r.Token), int64(r.Token), r}
		if r.Op == OpNext {
			c, s.first, s.last = counter{"I8", "values of " + r.Name}, int64(r.First), int64(r.Last)
		}
		if id := (issue{request(r), s.first}); !seen[id] {
			seen[id], spans[c] = true, append(spans[c], s)
		}
	}
	byName := func(a, b counter) int { return cmp.Compare(a.name, b.name) }
	for _, c := range slices.SortedFunc(maps.Keys(spans), byName) {
		all := spans[c]
		checkIncreasing(all, func(earlier, later span) {
			f.add(c.invariant, evidence{earlier.record, later.record},
				"%s went back from %d to %d", c.name, earlier.last, later.first)
		})
		slices.SortFunc(all, func(a, b span) int { return cmp.Compare(a.first, b.first) })
		for i := 1; i < len(all); i++ {
			if all[i-1].last >= all[i].first {
				f.add(c.invariant, evidence{all[i-1].record, all[i].record},
					"%s include %d twice", c.name, all[i].first)
			}
		}
	}
	return f.violations
}
