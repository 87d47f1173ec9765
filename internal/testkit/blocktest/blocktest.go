// Package blocktest runs generated bodies through a helper's fenced block, and judges what the helper reports by the
// rows in the database. Two rules must hold:
//
//   - Success means that the block's changes were committed, and that the guard checked each row change.
//   - An error that means a rollback means that nothing was saved.
package blocktest

import (
	"crypto/rand"
	"errors"
	"regexp"
	"slices"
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

// Do performs a step inside a block. A step with a statement runs it, and step "error" ignores its failure. The steps
// "begin", "commit", "rollback" and "close" are the library's own calls, and do nothing if it has none. "raise" fails.
type Do func(step, statement string) error

// Helper runs body in one fenced block, under a new lease on the resource. detail is the text of the block's error.
type Helper func(t *testing.T, db *Database, resource string, body func(Do) error) (outcome Outcome, detail string)

// Result describes one block. Its maps are indexed like Body.
type Result struct {
	Body      []string
	Steps     []string // the part of Body that completed
	Failed    bool     // the next step failed, and its error left the body
	Outcome   Outcome
	Detail    string
	Saved     map[int]bool // the writes that are in the database
	Unchecked bool         // one of those was made in a transaction that had not presented the token
	Truncated bool         // a truncation was saved
}

// Judge returns the rule that a block has broken, if any.
func Judge(r Result) error {
	switch {
	case r.Outcome == RolledBack && (len(r.Saved) > 0 || r.Truncated):
		return errors.New("it reported a rollback, but changes were saved")
	case r.Outcome == Success && r.Unchecked:
		return errors.New("it succeeded, but saved an unchecked write")
	case r.Outcome == Success && (r.Failed || r.lostWrite()):
		return errors.New("it succeeded, but a step failed or a write was lost")
	case r.Outcome != Success && r.only("write"):
		return errors.New("a healthy block failed")
	case r.Outcome == Unknown && r.only("write", "error", "evict", "raise") && r.Failed:
		return errors.New("an ordinary failure was not reported as a rollback")
	}
	return nil
}

// lostWrite excuses a write between "begin" and "rollback", which can be a savepoint.
func (r Result) lostWrite() bool {
	for i, step := range r.Steps {
		undone := slices.Contains(r.Steps[:i], "begin") && slices.Contains(r.Steps[i:], "rollback")
		if step == "write" && !r.Saved[i] && !undone {
			return true
		}
	}
	return false
}

// only reports whether the body has no other steps than these.
func (r Result) only(steps ...string) bool {
	return !slices.ContainsFunc(r.Body, func(step string) bool { return !slices.Contains(steps, step) })
}

// HidesCommit reports a documented limit of the helpers that can only ask PostgreSQL: the block's transaction was rolled
// back, a later one saved changes, and the block ended in a third, which was aborted and so could not be identified.
func (r Result) HidesCommit() bool {
	steps := strings.Join(r.Steps, " ")
	if r.Failed && r.Body[len(r.Steps)] == "write" {
		steps += " error"
	}
	return r.Outcome == RolledBack && hiddenCommit.MatchString(steps)
}

// After an error, "commit" rolls back too.
var hiddenCommit = regexp.MustCompile(
	`^((write|truncate|begin) )*(rollback|error.* (rollback|commit)).* (write|truncate).* (commit|begin).* error( evict)*$`)

// Check runs the tier's [Bodies] through a helper, except those with one of the steps that it lacks.
func Check(t *testing.T, db *Database, helper Helper, lacks ...string) {
	CheckExcept(t, db, helper, func(Result) bool { return false }, lacks...)
}

// CheckExcept is [Check] for a helper with a documented limit, whose results it does not judge.
func CheckExcept(t *testing.T, db *Database, helper Helper, isLimit func(Result) bool, lacks ...string) {
	if db.Kind == "postgresql" && !slices.Contains(lacks, "export") { // which a savepoint around the body would forbid
		if r := Run(t, db, helper, []string{"export"}); r.Outcome != Success {
			t.Errorf("a block that exports its snapshot: got %+v, want success", r)
		}
	}
	var deadEnds []string // prefixes whose last step fails, so that the rest of a body makes no difference
	for _, body := range Bodies(lacks...) {
		text := strings.Join(body, " ")
		if slices.ContainsFunc(deadEnds, func(prefix string) bool { return strings.HasPrefix(text, prefix) }) {
			continue
		}
		r := Run(t, db, helper, body)
		if err := Judge(r); err != nil && !isLimit(r) {
			t.Errorf("%v: %+v", err, r)
		}
		if r.Failed {
			deadEnds = append(deadEnds, strings.Join(body[:len(r.Steps)+1], " "))
		}
	}
}

// Run runs one body. A database serves one block at a time.
func Run(t *testing.T, db *Database, helper Helper, body []string) Result {
	r, resource := Result{Body: body}, rand.Text()
	db.exec(t, "INSERT INTO staging VALUES ('"+resource+"')")
	r.Outcome, r.Detail = helper(t, db, resource, func(do Do) error {
		for i, step := range body {
			if step == "evict" {
				db.evict(t, resource)
			} else if err := do(step, db.statement(step, resource, i)); err != nil {
				r.Failed = true
				return err
			}
			r.Steps = body[:i+1]
		}
		return nil
	})
	db.observe(t, resource, &r)
	return r
}
