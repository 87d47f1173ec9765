package blocktest

import "slices"

// HidesCommit reports whether r shows a documented limit of the helpers that can only ask PostgreSQL whether a block
// has committed. An example is "rollback write commit begin error". The server says that the block's own transaction
// was rolled back. The helper would notice that the connection is in another transaction, but an aborted transaction
// answers no query.
func (r Result) HidesCommit() bool {
	// The block's own transaction is rolled back. After an error, "commit" rolls back too.
	end := slices.IndexFunc(r.Steps, oneOf("commit", "rollback"))
	if end < 0 || r.Steps[end] == "commit" && !slices.Contains(r.Steps[:end], "error") {
		return false
	}
	// A second transaction makes a change. Then "commit" ends it or, under autocommit, "begin" starts a third.
	second := r.Steps[end+1:]
	change := slices.IndexFunc(second, oneOf("write", "truncate"))
	if change < 0 || !slices.ContainsFunc(second[change:], oneOf("commit", "begin")) {
		return false
	}
	return r.Outcome == RolledBack && r.lastStatementFailed()
}

func (r Result) lastStatementFailed() bool {
	if r.Failed && r.Body[len(r.Steps)] == "write" {
		return true
	}
	for _, step := range slices.Backward(r.Steps) {
		if step != "evict" { // "evict" runs on another connection
			return step == "error"
		}
	}
	return false
}

// DeadlockHidesCommit reports whether r shows a documented limit on MariaDB and MySQL. TRUNCATE commits, which a helper
// notices because its savepoint is gone. If a deadlock follows, the deadlock seems to explain the missing savepoint.
// The helper then reports a rollback, although exactly the changes up to the truncation were saved.
func (r Result) DeadlockHidesCommit() bool {
	truncate := slices.Index(r.Steps, "truncate")
	if r.Kind != "mysql" || truncate < 0 || !r.Failed || r.Body[len(r.Steps)] != "deadlock" {
		return false
	}
	for i, step := range r.Steps {
		if step == "write" && r.Saved[i] != (i < truncate) {
			return false
		}
	}
	return r.Outcome == RolledBack && r.Truncated && !r.Unchecked && !r.Repeated
}

// lostCommitResponse reports whether the connection was cut after the commit, and only the reported outcome is wrong.
func (r Result) lostCommitResponse() bool {
	r.Outcome = Success
	return r.Fault.kind == cutAfter && r.Fault.phase > len(r.Body) && judgeCorrect(r, true) == nil
}

// RollsBackAfterCommit reports whether r shows a documented result of the drivers that begin a transaction by
// themselves. In "commit truncate rollback", the block's own transaction has committed. The helper does not report on
// the second transaction.
func (r Result) RollsBackAfterCommit() bool {
	commit, truncate := slices.Index(r.Steps, "commit"), slices.Index(r.Steps, "truncate")
	if commit < 0 || truncate < commit || !slices.Contains(r.Steps[truncate:], "rollback") {
		return false
	}
	r.Truncated = true // nothing else may be wrong
	return r.Outcome == Success && Judge(r) == nil
}

func oneOf(steps ...string) func(string) bool {
	return func(step string) bool { return slices.Contains(steps, step) }
}
