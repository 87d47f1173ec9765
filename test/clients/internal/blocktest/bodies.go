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

// steps are the steps of generated bodies. They omit "raise", which can only be last.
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

const (
	// sampledBodies is how many generated bodies run on a database that [Thorough] has not chosen.
	sampledBodies = 40
	// One in thirdStepOneIn of the three-step bodies runs on the database that [Thorough] has chosen.
	thirdStepOneIn = 8
)

// Thorough chooses the database on which a helper gets most cases, by the seed of [testkit.Sample]. The other databases
// get a small sample. t is a test of that helper alone.
func Thorough(t *testing.T, all []*Database) []*Database { return testkit.Sample(t, 1, all) }

// Bodies returns the bodies of jobs and faults. The slow tier adds generated bodies: all of them if isThorough, and
// otherwise a sample. No body has a step that is in without.
func (db *Database) Bodies(t *testing.T, isThorough bool, without ...string) [][]string {
	if db.Kind == "sqlite" { // SQLite has one writer at a time
		without = append(slices.Clone(without), "deadlock")
	}
	excluded := oneOf(without...)
	bodies := [][]string{nil}
	if testkit.Slow {
		more := generate(t, slices.DeleteFunc(slices.Clone(steps), excluded))
		if !isThorough {
			more = testkit.Sample(t, sampledBodies, more)
		}
		bodies = append(bodies, more...)
	}
	for _, job := range slices.Concat(testkit.First(t, 6, jobs), testkit.First(t, 3, faults)) {
		bodies = append(bodies, strings.Fields(job))
	}
	return slices.DeleteFunc(bodies, func(body []string) bool { return slices.ContainsFunc(body, excluded) })
}

// generate returns every sequence of one or two steps, a sample of the sequences of three, and 100 longer random
// sequences.
func generate(t *testing.T, steps []string) [][]string {
	extend := func(bodies [][]string, steps ...string) (longer [][]string) {
		for _, body := range bodies {
			for _, step := range steps {
				longer = append(longer, append(slices.Clone(body), step))
			}
		}
		return longer
	}
	last := append(slices.Clone(steps), "raise")
	empty := [][]string{nil}
	one := extend(empty, steps...)
	three := extend(extend(one, steps...), last...)
	bodies := slices.Concat(extend(empty, last...), extend(one, last...), testkit.Sample(t, len(three)/thirdStepOneIn, three))
	random := rand.New(rand.NewPCG(*seed, 0))
	weighted := append(slices.Clone(steps), "write", "write")
	for range 100 {
		body := make([]string, 4+random.IntN(4))
		for i := range body {
			body[i] = weighted[random.IntN(len(weighted))]
		}
		if random.IntN(2) == 0 {
			body[len(body)-1] = "raise"
		}
		bodies = append(bodies, body)
	}
	return bodies
}
