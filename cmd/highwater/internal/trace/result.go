package trace

import (
	"cmp"
	"errors"
	"slices"
)

// Verdict summarizes a trace.
type Verdict string

// These are the verdicts. A write without a token makes the verdict Unfenced even if the trace was incomplete.
const (
	Fenced       Verdict = "fenced"
	Unfenced     Verdict = "unfenced"
	Inconclusive Verdict = "inconclusive"
)

// Result is what a trace has seen.
type Result struct {
	Database string   `json:"database"`
	Verdict  Verdict  `json:"verdict"`
	Writes   []Write  `json:"writes"`
	Ignored  []string `json:"ignored"`
	// Causes says why the trace may have missed writes.
	Causes []string `json:"causes"`
}

// Write counts the committed rows of one operation on one table.
type Write struct {
	Table        string `json:"table"`
	Operation    string `json:"operation"`
	WithToken    int64  `json:"with_token"`
	WithoutToken int64  `json:"without_token"`
	// Roles and Statement describe the writes without a token, if the database reports them.
	Roles     []string `json:"roles,omitempty"`
	Statement string   `json:"statement,omitempty"`
}

// addCause records a reason why the trace may have missed writes, unless cause is nil.
func (r *Result) addCause(cause error) {
	if cause != nil {
		r.Causes = append(r.Causes, cause.Error())
	}
}

func (r *Result) add(w Write) {
	at := slices.IndexFunc(r.Writes, func(x Write) bool { return x.Table == w.Table && x.Operation == w.Operation })
	if at < 0 {
		r.Writes = append(r.Writes, w)
		return
	}
	sum := &r.Writes[at]
	sum.WithToken += w.WithToken
	sum.WithoutToken += w.WithoutToken
	sum.Roles = append(sum.Roles, w.Roles...)
	sum.Statement = cmp.Or(sum.Statement, w.Statement)
}

func (r *Result) conclude() {
	slices.SortStableFunc(r.Writes, func(a, b Write) int { return cmp.Compare(a.Table, b.Table) })
	if len(r.Writes) == 0 && len(r.Causes) == 0 {
		r.addCause(errors.New("nothing was written; check that the job uses this database, has work to do, and commits"))
	}
	switch {
	case slices.ContainsFunc(r.Writes, func(w Write) bool { return w.WithoutToken > 0 }):
		r.Verdict = Unfenced
	case len(r.Causes) > 0:
		r.Verdict = Inconclusive
	default:
		r.Verdict = Fenced
	}
}
