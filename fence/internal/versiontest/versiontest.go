// Package versiontest lets tests check that a SQL guard's routines have not changed without a new version number, by
// comparing their checksums with the recorded checksums. It imports only the standard library, so that it adds no
// dependency to the public packages whose tests call it.
package versiontest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// Changes returns the checksums of current that differ from the recorded checksums, and an empty checksum for each
// removed routine.
func Changes(recorded, current map[string]string) map[string]string {
	changes := map[string]string{}
	for name := range recorded {
		changes[name] = ""
	}
	maps.Copy(changes, current)
	maps.DeleteFunc(changes, func(name, sum string) bool { return recorded[name] == sum })
	return changes
}

// Check fails the test, and prints the lines to add to checksums_released.go, unless version is the last in history and
// changes is empty.
func Check(t testing.TB, version int, history map[int]map[string]string, changes map[string]string) {
	t.Helper()
	last := slices.Max(slices.Collect(maps.Keys(history)))
	if last > version {
		t.Fatalf("the constant version is %d, want %d, the last in checksums_released.go", version, last)
	}
	if last < version || len(changes) > 0 {
		t.Errorf("the guard differs from version %d. Set the constant version to %d, and add these lines to "+
			"checksums_released.go; see docs/internals/guards.md\n\n%s", last, last+1, entry(last+1, changes))
	}
}

func entry(version int, changes map[string]string) string {
	var lines strings.Builder
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		fmt.Fprintf(&lines, "\t%q: %q,\n", name, changes[name])
	}
	return fmt.Sprintf("%d: {\n%s},", version, &lines)
}
