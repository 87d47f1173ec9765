package testkit

import "fmt"

// Cases selects from a table of named cases. The slow tier runs them all, CI those that are named, and the quick tier
// only the first of those.
func Cases[K comparable, V any](all map[K]V, inCI ...K) map[K]V {
	some := map[K]V{}
	for _, name := range ByTier(inCI[:1], inCI, inCI) {
		value, ok := all[name]
		if !ok {
			panic(fmt.Sprint("no case is named ", name))
		}
		some[name] = value
	}
	return ByTier(some, some, all)
}

// First is [Cases] for a list, of which CI runs the first inCI.
func First[T any](inCI int, all []T) []T { return ByTier(all[:1], all[:inCI], all) }

// Ends selects from a list of two or more. The slow tier runs them all, and the others only the first and the last.
func Ends[T any](all []T) []T {
	ends := []T{all[0], all[len(all)-1]}
	return ByTier(ends, ends, all)
}
