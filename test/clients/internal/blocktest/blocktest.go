// Package blocktest runs generated bodies through a helper's fenced block, and judges what the helper reports by the
// rows in the database. Three rules must hold:
//
//   - Success means that the block's changes were committed, and that the guard checked each row change.
//   - An error that means a rollback means that nothing was saved.
//   - The next write on the block's connection or pool is saved or fails, and saves nothing of a block that rolled back.
//
// Most bodies of [Generated] break the manual's rules for a block. The bodies of [Sweep] keep the rules, and meet
// faults.
package blocktest

import (
	"crypto/rand"
	"database/sql"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Outcome is what the manual lets a caller conclude from the result of a block.
type Outcome string

// The outcomes of a block.
const (
	Success    Outcome = "success"
	RolledBack Outcome = "rolled-back"
	Unknown    Outcome = "unknown"
)

// Do performs a step inside a block. A step runs its statement and fails with it, except for these:
//
//   - "begin", "commit", "rollback" and "close" are the library's own calls, and do nothing if it has none.
//   - "error" ignores its statement's failure.
//   - "timeout" does too. Its statement is blocked or slow, so it sets a short timeout, in the driver if that has one.
//   - "stream" starts a query whose rows are fetched on demand, and leaves them unread.
//   - "raise" fails: with the error of "timeout" if there was one, and otherwise with the job's own.
//   - "savepoint" makes a savepoint with the library's call, and "undo" rolls back to it.
//   - "duplicate" ignores a duplicate key, but no other failure.
//   - "nest" runs the following steps in a savepoint that the library ends, as in a `with` statement or a callback. If one
//     of them fails with a duplicate key, as "conflict" does, the body continues outside that savepoint.
type Do func(step, statement string) error

// Helper runs body in one fenced block, under a new lease on the call's resource.
type Helper func(t *testing.T, db *Database, call Call, body func(Do) error) Report

// Call has the parameters of one block.
type Call struct {
	Resource string `json:"resource"`
	// Continues asks for the session or connection of the previous block, in whatever state that block has left it.
	Continues bool `json:"continues"`
	// OnCancel registers the function that cancels the block, in the way that is usual in the helper's language.
	OnCancel func(cancel func()) `json:"-"`
}

// Report is how a block ended.
type Report struct {
	Outcome Outcome
	Detail  string // the text of the block's error
	// Write commits a statement through the block's connection or pool, without a lease. It is called once.
	Write func(statement string) error
}

// Generated tests a helper with [Database.Bodies].
type Generated struct {
	Helper Helper
	Lacks  []string // the steps for which the library has no call
	// IsLimit, if set, reports a documented limit of the helper, whose outcome is not judged.
	IsLimit    func(Result) bool
	IsThorough bool // see [Thorough]
}

// Check runs the bodies on one database.
func (g Generated) Check(t *testing.T, db *Database) {
	// Exporting a snapshot would fail if the helper put a savepoint around the body.
	if db.Kind == "postgresql" && !slices.Contains(g.Lacks, "export") {
		if r := Run(t, db, g.Helper, []string{"export"}); r.Outcome != Success {
			t.Errorf("a block that exports its snapshot: got %+v, want success", r)
		}
	}
	var deadEnds []string // prefixes whose last step fails, so that the rest of a body makes no difference
	for _, body := range db.Bodies(t, g.IsThorough, g.Lacks...) {
		text := strings.Join(body, " ")
		if slices.ContainsFunc(deadEnds, func(prefix string) bool { return strings.HasPrefix(text, prefix) }) {
			continue
		}
		r := Run(t, db, g.Helper, body)
		if err := Judge(r); err != nil && (g.IsLimit == nil || !g.IsLimit(r)) {
			t.Errorf("%v: %+v", err, r)
		}
		if r.Failed {
			deadEnds = append(deadEnds, strings.Join(body[:len(r.Steps)+1], " "))
		}
	}
}

// Run runs one body and then an ordinary write, which must follow the third rule in the package's documentation. A
// database serves one block at a time.
func Run(t *testing.T, db *Database, helper Helper, body []string) Result {
	b := newBlock(t, db, body)
	r := b.runThrough(helper)
	if b.runs == 0 {
		t.Fatalf("the block did not start: %s", r.Detail)
	}
	if err := judgeLater(r); err != nil {
		t.Errorf("%v: %+v", err, r)
	}
	return r
}

// block is a body in progress.
type block struct {
	t        *testing.T
	db       *Database
	resource string
	result   Result
	runs     int     // the body's runs, which Go's helpers can repeat after a deadlock
	blocker  *sql.Tx // has the lock that step "timeout" waits for

	continues bool // see [Call]
	trap      trap
}

func newBlock(t *testing.T, db *Database, body []string) *block {
	return &block{t: t, db: db, resource: rand.Text(), result: Result{Kind: db.Kind, Body: body}}
}

// runThrough runs the block and the ordinary write.
func (b *block) runThrough(helper Helper) Result {
	b.db.exec(b.t, "INSERT INTO staging VALUES ('"+b.resource+"')")
	defer b.unblock() // in case the helper ends the test
	b.db.relay.trap.Store(&b.trap)
	report := helper(b.t, b.db, Call{b.resource, b.continues, b.trap.setCancel}, b.run)
	b.db.relay.trap.Store(nil)
	request, lastTrips := b.trap.disarm()
	b.unblock()

	before := b.observe()
	laterError := report.Write("INSERT INTO later VALUES ('" + b.resource + "')")
	r := b.observe()
	r.Outcome, r.Detail, r.LaterError, r.lastTrips = report.Outcome, report.Detail, laterError, lastTrips
	r.SavedLate = len(r.Saved) != len(before.Saved) || r.Truncated != before.Truncated
	if request != "" {
		r.Fault, r.Request = b.trap.fault, strconv.Quote(request)
	}
	return r
}

func (b *block) observe() Result { return b.db.observe(b.t, b.resource, b.runs, b.result) }

func (b *block) run(do Do) error {
	r := &b.result
	b.runs++
	r.Steps, r.Failed = nil, false
	defer b.trap.enter(len(r.Body) + 1)
	for i, step := range r.Body {
		b.trap.enter(i + 1)
		perform := func() error { return do(step, b.db.statement(step, b.resource, b.runs, i)) }
		if err := b.step(step, perform); err != nil {
			r.Failed = true
			return err
		}
		r.Steps = r.Body[:i+1]
	}
	return nil
}

// step calls perform, together with what other sessions do during the step.
func (b *block) step(step string, perform func() error) error {
	switch {
	case step == "evict":
		b.db.evict(b.t, b.resource)
		return nil
	case step == "deadlock" && b.runs > 1:
		return nil
	case step == "deadlock":
		return b.db.deadlock(b.t, perform)
	case step == "timeout" && b.db.Kind == "postgresql":
		b.blocker = b.db.rival(b.t) // until the block ends, so that its COMMIT or ROLLBACK can time out too
	case step == "timeout" && b.db.Kind == "mysql":
		b.blocker = b.db.rival(b.t)
		defer b.unblock() // mysql2's ROLLBACK waits for the statement without a limit
	}
	return perform()
}

func (b *block) unblock() {
	if b.blocker != nil {
		b.blocker.Rollback()
	}
}
