package testkit

import "testing"

// Cases selects from a table of named cases. The slow tier runs them all, CI runs the cases in inCI, and the quick tier
// runs only the first case in inCI.
func Cases[K comparable, V any](t testing.TB, all map[K]V, inCI ...K) map[K]V {
	some := map[K]V{}
	for _, name := range ByTier(t, inCI[:1], inCI, inCI) {
		value, ok := all[name]
		if !ok {
			t.Fatal("no case is named", name)
		}
		some[name] = value
	}
	if Slow && !testing.Short() {
		return all
	}
	return some
}

// First is [Cases] for a list, of which CI runs the first inCI.
func First[T any](t testing.TB, inCI int, all []T) []T { return all[:ByTier(t, 1, inCI, len(all))] }
