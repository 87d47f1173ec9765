package blocktest

import (
	"errors"
	"strings"
	"testing"
)

// ran completes an invented result. A last step of "raise" or "deadlock" has failed.
func ran(body string, r Result) Result {
	r.Body = strings.Fields(body)
	r.Steps = r.Body
	if last := len(r.Body) - 1; oneOf("raise", "deadlock")(r.Body[last]) {
		r.Steps, r.Failed = r.Body[:last], true
	}
	return r
}

type verdict struct {
	body   string
	result Result
	want   string // a part of the error, or "" for none
}

func checkVerdicts(t *testing.T, judge func(Result) error, verdicts []verdict) {
	t.Helper()
	for _, v := range verdicts {
		r := ran(v.body, v.result)
		if err := judge(r); (err == nil) != (v.want == "") || err != nil && !strings.Contains(err.Error(), v.want) {
			t.Errorf("%+v: got %v, want %q", r, err, v.want)
		}
	}
}

func TestJudgeComparesTheOutcomeWithWhatWasSaved(t *testing.T) {
	first := map[int]bool{0: true}
	checkVerdicts(t, Judge, []verdict{
		{"write", Result{Outcome: Success, Saved: first}, ""},
		{"write write", Result{Outcome: Success, Saved: first}, "lost"},
		{"write", Result{Outcome: Success, Saved: first, Unchecked: true}, "unchecked"},
		{"write", Result{Outcome: Success, Saved: first, Repeated: true}, "repeated"},
		{"write raise", Result{Outcome: Success, Saved: first}, "a step failed"},
		{"truncate", Result{Outcome: Success, Truncated: true}, ""},
		{"truncate", Result{Outcome: Success}, "lost"},

		{"begin write truncate rollback", Result{Outcome: Success}, ""},
		{"begin begin write commit rollback", Result{Outcome: Success}, ""},
		{"begin write commit rollback", Result{Outcome: Success}, "lost"},
		{"begin write begin rollback", Result{Outcome: Success}, "lost"},
		{"begin rollback write rollback", Result{Outcome: Success}, "lost"},

		{"write", Result{Kind: "mysql", Outcome: RolledBack}, "healthy"},
		{"truncate write", Result{Kind: "postgresql", Outcome: RolledBack}, "healthy"},
		{"truncate write", Result{Kind: "sqlite", Outcome: Unknown}, "healthy"},
		{"truncate write", Result{Kind: "mysql", Outcome: Unknown}, ""},

		{"write raise", Result{Outcome: RolledBack}, ""},
		{"write raise", Result{Outcome: RolledBack, Saved: first}, "were saved"},
		{"truncate raise", Result{Outcome: RolledBack, Truncated: true}, "were saved"},
		{"write raise", Result{Outcome: Unknown}, "ordinary"},
		{"write deadlock", Result{Outcome: Unknown}, "ordinary"},
		{"write commit raise", Result{Outcome: Unknown, Saved: first}, ""},
	})
}

func TestTheNextWriteMustBeSavedAloneOrFail(t *testing.T) {
	closed := errors.New("the connection is closed")
	checkVerdicts(t, judgeLater, []verdict{
		{"write timeout raise", Result{Outcome: RolledBack, LaterSaved: true}, ""},
		{"write timeout raise", Result{Outcome: RolledBack, LaterError: closed}, ""},
		{"write timeout raise", Result{Outcome: Unknown}, "lost"},
		{"write stream raise", Result{Outcome: RolledBack, LaterSaved: true, SavedLate: true}, "committed"},
		{"write", Result{Outcome: Success, LaterSaved: true, SavedLate: true}, "committed"},
		{"write deadlock", Result{Outcome: RolledBack, LaterError: closed}, "unusable"},
	})
}

func TestOnlyACommitBetweenTwoFailedTransactionsIsHidden(t *testing.T) {
	for body, want := range map[string]bool{
		"rollback write commit begin error":       true,
		"error commit truncate begin error evict": true,
		"commit write commit begin error":         false,
		"rollback commit begin error":             false,
		"rollback write error":                    false,
		"rollback write commit begin raise":       false,
	} {
		if got := ran(body, Result{Outcome: RolledBack}).HidesCommit(); got != want {
			t.Errorf("HidesCommit of %q: got %v, want %v", body, got, want)
		}
	}
}

func TestOnlyATruncationAfterTheCommitMayBeRolledBack(t *testing.T) {
	for body, want := range map[string]bool{
		"commit truncate rollback":       true,
		"commit truncate error rollback": true,
		"write commit truncate rollback": false, // that write is missing too
		"truncate commit rollback":       false,
		"truncate rollback":              false,
		"commit rollback truncate":       false,
		"commit truncate rollback raise": false,
	} {
		if got := ran(body, Result{Outcome: Success}).RollsBackAfterCommit(); got != want {
			t.Errorf("RollsBackAfterCommit of %q: got %v, want %v", body, got, want)
		}
	}
}

func TestADeadlockExcusesOnlyAFalseRollback(t *testing.T) {
	first, both := map[int]bool{0: true}, map[int]bool{0: true, 2: true}
	for i, r := range []Result{
		{Outcome: RolledBack, Saved: first},
		{Outcome: Success, Saved: first},
		{Outcome: RolledBack},
		{Outcome: RolledBack, Saved: both},
		{Outcome: RolledBack, Saved: first, Repeated: true},
		{Outcome: RolledBack, Saved: first, Unchecked: true},
	} {
		r.Kind, r.Truncated = "mysql", true
		if got, want := ran("write truncate write deadlock", r).DeadlockHidesCommit(), i == 0; got != want {
			t.Errorf("DeadlockHidesCommit of %+v: got %v, want %v", r, got, want)
		}
	}
}

func TestACorrectBlockIsSavedWhollyOrNotAtAll(t *testing.T) {
	first, closed := map[int]bool{0: true}, errors.New("the connection is closed")
	checkVerdicts(t, func(r Result) error { return judgeCorrect(r, true) }, []verdict{
		{"write", Result{Outcome: Unknown, Saved: first, LaterError: closed}, ""},
		{"write", Result{Outcome: RolledBack, LaterSaved: true}, ""},
		{"write write", Result{Outcome: Unknown, Saved: first}, "a part"},
		{"write raise", Result{Outcome: Unknown, Saved: first}, "that failed"},
		{"write", Result{Outcome: Success}, "changes were lost"},
		{"write", Result{Outcome: RolledBack, Saved: first}, "were saved"},
		{"write", Result{Outcome: Unknown, Saved: first, SavedLate: true}, "committed"},
		{"write", Result{Outcome: RolledBack}, "was lost"},
	})
	checkVerdicts(t, func(r Result) error { return judgeCorrect(r, false) }, []verdict{
		{"write", Result{Outcome: RolledBack, LaterSaved: true}, "must be success"},
		{"write raise", Result{Outcome: Unknown, LaterSaved: true}, "must be rolled-back"},
		{"write raise", Result{Outcome: RolledBack, LaterError: closed}, "unusable"},
	})
}
