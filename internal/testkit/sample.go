package testkit

import (
	"cmp"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
)

// Sample returns n cases of a matrix, in their order. The choice depends only on the test's name and on the seed in
// TEST_SAMPLE, which scripts/test-all sets and prints. The default is 1, and the value "all" selects every case.
func Sample[T any](t testing.TB, n int, all []T) []T {
	t.Helper()
	setting := cmp.Or(os.Getenv("TEST_SAMPLE"), "1")
	if setting == "all" || n >= len(all) {
		return all
	}
	seed, err := strconv.ParseUint(setting, 10, 64)
	if err != nil {
		t.Fatalf("TEST_SAMPLE must be all or a whole number, not %q", setting)
	}
	t.Logf("running %d of %d cases; TEST_SAMPLE=%d repeats the choice", n, len(all), seed)
	name := fnv.New64()
	name.Write([]byte(t.Name()))
	chosen := rand.New(rand.NewPCG(seed, name.Sum64())).Perm(len(all))[:n]
	slices.Sort(chosen)
	some := make([]T, n)
	for i, at := range chosen {
		some[i] = all[at]
	}
	return some
}
