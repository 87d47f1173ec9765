package blocktest

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// correctBodies are bodies that keep the manual's rules. For each way to make a savepoint, one body fails inside the
// savepoint, and another catches a duplicate key.
var correctBodies = []string{
	"write write",
	"write savepoint write raise", "write savepoint duplicate undo write",
	"write sql-savepoint write raise", "write sql-savepoint duplicate sql-undo write",
	"write nest write raise", "write nest conflict write",
	"write raise",
}

// Sweep tests a helper's promise for blocks that keep the rules. It runs each body without a fault, and then with each
// kind of fault at each round trip. An ordinary write and another block follow on the same session or pool, and every
// result must agree with the data.
//
// The guard and TLS do not change a helper's round trips, so an enforcing guard and TLS have faults only around the
// commit. CI runs two bodies, and loses the responses to the last two round trips of the first body.
type Sweep struct {
	Helper Helper
	Lacks  []string // the steps for which the library has no call
	// CommitsThroughORM excuses the documented result of a recipe whose ORM reports a lost commit with its own error.
	CommitsThroughORM bool
}

// Check runs the sweep on one database.
func (s Sweep) Check(t *testing.T, db *Database) {
	w := &sweeper{Sweep: s, t: t, db: db, swept: map[string]bool{}}
	var bodies [][]string
	for _, text := range correctBodies {
		if body := strings.Fields(text); !slices.ContainsFunc(body, oneOf(s.Lacks...)) {
			bodies = append(bodies, body)
		}
	}
	isFull := testkit.ByTier(t, false, false, true)
	for i, body := range testkit.First(t, 2, bodies) {
		healthy, end := w.try(body, fault{}), len(body)+1
		switch {
		case db.Kind == "sqlite": // SQLite has no round trips
		case isFull && db.Guard == "cooperative" && !db.TLS:
			for phase := range end + 1 {
				w.sweepPhase(body, phase)
			}
		case isFull && i == 0:
			w.sweepPhase(body, end)
		case i == 0:
			w.sweepFrom(body, fault{cutAfter, end, max(1, healthy.lastTrips-1)})
		}
	}
	// A block that also checks for lost triggers has more round trips, so the faults can have missed the commit.
	for tries := 0; db.Kind == "mysql" && !w.cutCommit && tries < 3; tries++ {
		w.sweepFrom(bodies[0], fault{cutAfter, len(bodies[0]) + 1, 1})
	}
	if db.Kind != "sqlite" && !w.cutCommit {
		t.Error("no cut followed a commit, want at least one")
	}
	t.Logf("%d blocks met a fault", w.faults)
}

// sweeper is a sweep in progress.
type sweeper struct {
	Sweep
	t         *testing.T
	db        *Database
	swept     map[string]bool // the phases that have had their faults, named by the steps that lead to them
	isUsable  bool            // the last block succeeded, so its session can serve the next
	faults    int
	cutCommit bool
}

// sweepPhase tries each kind of fault at each round trip of a phase. It skips a phase that an earlier body has reached
// through the same steps.
func (w *sweeper) sweepPhase(body []string, phase int) {
	name := strings.Join(append(slices.Clone(body), "end")[:phase], " ")
	if w.swept[name] {
		return
	}
	w.swept[name] = true
	for _, kind := range []faultKind{cutBefore, cutAfter, cancellation} {
		if w.sweepFrom(body, fault{kind, phase, 1}) == 0 {
			return
		}
	}
}

// sweepFrom moves a fault through the rest of its phase, and returns how many round trips it met.
func (w *sweeper) sweepFrom(body []string, f fault) (trips int) {
	for ; w.try(body, f).Request != ""; f.trip++ {
		trips++
	}
	return trips
}

// try runs and judges one block with a fault, and then the write and the block that follow.
func (w *sweeper) try(body []string, f fault) Result {
	if f.kind != "" {
		w.reconnect()
	}
	b := newBlock(w.t, w.db, body)
	b.continues, b.trap.fault = w.isUsable, f
	r := b.runThrough(w.Helper)
	metFault := r.Request != ""
	if err := judgeCorrect(r, metFault); err != nil && !(w.CommitsThroughORM && r.lostCommitResponse()) {
		w.t.Errorf("%v: %+v", err, r)
	}
	if f.kind != "" && !metFault { // the same as the run without a fault
		return r
	}
	if metFault {
		w.faults++
		w.cutCommit = w.cutCommit || f.kind == cutAfter && len(r.Saved) > 0
		if w.db.TLS && !strings.HasPrefix(r.Request, `"\x17\x03`) && !strings.HasPrefix(r.Request, `"\x15\x03`) {
			w.t.Errorf("got the request %s, want a TLS record", r.Request)
		}
	}
	next := w.write(true)
	if err := judgeCorrect(next, metFault); err != nil {
		w.t.Errorf("the next block: %v: %+v, after %+v", err, next, r)
	}
	if len(b.observe().Saved) != len(r.Saved) {
		w.t.Errorf("the next block committed this one's changes: %+v", r)
	}
	return r
}

// reconnect makes sure that a fault meets a working session. A pool may first have to discard a broken connection.
func (w *sweeper) reconnect() {
	for tries := 1; !w.isUsable; tries++ {
		r := w.write(false)
		if err := judgeCorrect(r, tries < 3); err != nil {
			w.t.Fatalf("a block on a new session: %v: %+v", err, r)
		}
	}
}

// write runs a block with one write and no fault.
func (w *sweeper) write(continues bool) Result {
	b := newBlock(w.t, w.db, []string{"write"})
	b.continues = continues
	r := b.runThrough(w.Helper)
	w.isUsable = r.Outcome == Success && r.LaterError == nil
	return r
}
