package testkit

import "testing"

// Cases selects from a table of named cases. With the build tag slow, it returns them all. Under -short, it returns
// only the first case in inCI, and otherwise, as in CI, all cases in inCI.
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

// First selects from a list of cases, as [Cases] does from a table. It returns one case under -short, all cases with
// the build tag slow, and otherwise, as in CI, the first inCI cases.
func First[T any](t testing.TB, inCI int, all []T) []T { return all[:ByTier(t, 1, inCI, len(all))] }
