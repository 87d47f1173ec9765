package testkit

import (
	"os/exec"
	"reflect"
	"testing"
)

// SkipIfShort skips a test under -short, which runs only the quick tests. The reason says why, for example "takes over
// a second".
func SkipIfShort(t testing.TB, reason string) {
	t.Helper()
	if testing.Short() {
		t.Skip(reason)
	}
}

// Requires skips a test under -short, because it runs these programs. It also skips the test if one of them is not
// installed, which scripts/test-all reports as a failure.
func Requires(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil || testing.Short() {
			t.Skipf("requires %s; see scripts/install-test-tools", program)
		}
	}
}

// ByTier returns quick under -short, slowest with the build tag slow, and otherwise ci. Use it to scale a test, for
// example by its number of seeds or its list of cases.
func ByTier[T any](t testing.TB, quick, ci, slowest T) T {
	switch {
	case testing.Short():
		if !reflect.DeepEqual(quick, ci) {
			Partial(t)
		}
		return quick
	case Slow:
		return slowest
	}
	return ci
}

// Partial records that a test has left out some of its cases because it runs under -short. CI first runs all tests with
// -short, and then reruns without that flag only the tests that were skipped or have called Partial.
func Partial(t testing.TB) { t.Attr("tier", "partial") }
