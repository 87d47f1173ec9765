package blocktest

import (
	"errors"
	"slices"
	"strings"
)

// Result describes one block, and the ordinary write that followed it.
type Result struct {
	Kind    string // the kind of database
	Body    []string
	Steps   []string // the part of Body that completed
	Failed  bool     // the next step failed, and its error left the body
	Outcome Outcome
	Detail  string

	Saved     map[int]bool // the writes that are in the database, indexed like Body
	Unchecked bool         // a saved write was made in a transaction that had not presented the token
	Repeated  bool         // the helper ran the body again, although a write of the earlier run was saved
	Truncated bool         // a truncation was saved
	SavedLate bool         // some of the block's changes were saved only by the ordinary write

	LaterError error // the error of the ordinary write
	LaterSaved bool

	Fault     fault
	Request   string // the quoted start of the request that met the fault, or ""
	lastTrips int    // the round trips that followed the body
}

// Judge returns the rule that a block has broken by what it reported, if any.
func Judge(r Result) error {
	truncateCommits := r.Kind == "mysql"
	switch {
	case r.Outcome == RolledBack && (len(r.Saved) > 0 || r.Truncated):
		return errors.New("it reported a rollback, but changes were saved")
	case r.Repeated:
		return errors.New("it repeated a write that was saved")
	case r.Outcome == Success && r.Unchecked:
		return errors.New("it succeeded, but saved an unchecked write")
	case r.Outcome == Success && (r.Failed || r.lostChange()):
		return errors.New("it succeeded, but a step failed or a change was lost")
	case r.Outcome != Success && (r.only("write") || r.only("write", "truncate") && !truncateCommits):
		return errors.New("a healthy block failed")
	case r.Outcome == Unknown && r.only("write", "error", "evict", "deadlock", "raise") && r.Failed:
		return errors.New("an ordinary failure was not reported as a rollback")
	}
	return nil
}

// judgeLater returns the rule that a block has broken by the state in which it left its connection, if any.
func judgeLater(r Result) error {
	switch {
	case r.SavedLate && r.Outcome != Unknown:
		return errors.New("the next write committed the block's changes")
	case r.LaterError == nil && !r.LaterSaved:
		return errors.New("the next write succeeded, but was lost")
	case r.LaterError != nil && r.only("write", "error", "deadlock", "raise"):
		return errors.New("a healthy connection was left unusable")
	}
	return nil
}

// judgeCorrect returns the promise that a helper has broken for a block that keeps the rules, if any. After a fault,
// the block and the ordinary write may fail.
func judgeCorrect(r Result, afterFault bool) error {
	saved, complete := len(r.Saved) > 0, r.savedAll()
	// On MariaDB, a duplicate key can make the guard forget the token; see docs/reference/transactions.md. The
	// transaction keeps its lock on the mark.
	forgetsToken := r.Kind == "mysql" && slices.ContainsFunc(r.Steps, oneOf("duplicate", "conflict"))
	want := Success
	if r.Failed && r.Body[len(r.Steps)] == "raise" || forgetsToken && strings.Contains(r.Detail, "fence unclaimed") {
		want = RolledBack
	}
	switch {
	case saved && !complete:
		return errors.New("it saved a part of the block, or a block that failed")
	case r.Repeated:
		return errors.New("it repeated a write that was saved")
	case r.Unchecked && !forgetsToken:
		return errors.New("it saved an unchecked write")
	case r.Outcome == Success && !saved:
		return errors.New("it succeeded, but its changes were lost")
	case r.Outcome == RolledBack && saved:
		return errors.New("it reported a rollback, but changes were saved")
	case r.SavedLate:
		return errors.New("the next write committed the block's changes")
	case r.LaterError == nil && !r.LaterSaved:
		return errors.New("the next write succeeded, but was lost")
	case !afterFault && r.Outcome != want:
		return errors.New("without a fault, its outcome must be " + string(want))
	case !afterFault && r.LaterError != nil:
		return errors.New("a healthy connection was left unusable")
	}
	return nil
}

// savedAll reports whether the body ran to its end, and all of its changes were saved.
func (r Result) savedAll() bool { return len(r.Steps) == len(r.Body) && !r.lostChange() }

// lostChange reports whether a change is missing that the body did not undo. "begin" can be a savepoint, so the
// "rollback" that matches it undoes the changes between the two.
func (r Result) lostChange() bool {
	var lost int
	var lostAtBegin []int // the value of lost at each open "begin"
	for i, step := range r.Steps {
		switch last := len(lostAtBegin) - 1; {
		case step == "write" && !r.Saved[i], step == "truncate" && !r.Truncated:
			lost++
		case step == "begin":
			lostAtBegin = append(lostAtBegin, lost)
		case step == "commit" && last >= 0:
			lostAtBegin = lostAtBegin[:last]
		case step == "rollback" && last >= 0:
			lost, lostAtBegin = lostAtBegin[last], lostAtBegin[:last]
		}
	}
	return lost > 0
}

// only reports whether the body has only the given steps.
func (r Result) only(steps ...string) bool {
	return !slices.ContainsFunc(r.Body, func(step string) bool { return !slices.Contains(steps, step) })
}
