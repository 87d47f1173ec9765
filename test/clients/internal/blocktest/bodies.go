package blocktest

import (
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

var seed = flag.Uint64("block-seed", 1, "seed of the longer bodies of fenced blocks")

// steps does not have "raise", which can only be last.
var steps = []string{"write", "commit", "rollback", "begin", "error", "truncate", "close", "evict"}

// jobs are bodies that real jobs have. CI runs the first six.
var jobs = []string{
	"write error", "write evict write", "write commit raise", "write rollback commit", "write truncate raise",
	"write commit close",
	"write write", "write raise", "write commit", "truncate write",
	"begin write commit evict write",                // a function with its own transaction
	"write evict error rollback write commit raise", // a handler that stores the failure
	"error rollback write commit begin error",       // a loop that ends a transaction for each item
}

// faults are the only bodies with "deadlock", "timeout" or "stream", because those steps are slow.
var faults = []string{
	"write deadlock", "write timeout raise", "write stream raise",
	"write truncate deadlock", "write timeout", "write stream", "stream write",
}

// Bodies returns the bodies of jobs and faults. The slow tier adds seeded random ones, and every sequence of up to
// three steps. None has a step that is in without.
func (db *Database) Bodies(t *testing.T, without ...string) (bodies [][]string) {
	if db.Kind == "sqlite" { // which has one writer at a time
		without = append(slices.Clone(without), "deadlock")
	}
	excluded := func(step string) bool { return slices.Contains(without, step) }
	steps := slices.DeleteFunc(slices.Clone(steps), excluded)
	var extend func(body []string, more int)
	extend = func(body []string, more int) {
		bodies = append(bodies, body)
		if more > 0 {
			bodies = append(bodies, append(slices.Clone(body), "raise"))
			for _, step := range steps {
				extend(append(slices.Clone(body), step), more-1)
			}
		}
	}
	extend(nil, testkit.ByTier(t, 0, 0, 3))
	for _, job := range slices.Concat(testkit.First(t, 6, jobs), testkit.First(t, 3, faults)) {
		bodies = append(bodies, strings.Fields(job))
	}
	random := rand.New(rand.NewPCG(*seed, 0))
	weighted := append(steps, "write", "write")
	for range testkit.ByTier(t, 0, 0, 100) {
		body := make([]string, 4+random.IntN(4))
		for i := range body {
			body[i] = weighted[random.IntN(len(weighted))]
		}
		if random.IntN(2) == 0 {
			body[len(body)-1] = "raise"
		}
		bodies = append(bodies, body)
	}
	return slices.DeleteFunc(bodies, func(body []string) bool { return slices.ContainsFunc(body, excluded) })
}
