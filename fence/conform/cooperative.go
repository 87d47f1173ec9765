package conform

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/fence"
)

// checksRows reports whether the guard should reject a write to the run's test data that lacks the token of its
// resource. It is false for a SQL database whose only guard is cooperative.
//
// A database with a cooperative guard can also have guarded tables. checksRows assumes that it has none if the
// enforcement level is "cooperative" or "not enforced". For "not enforced" that can be wrong, which does no harm: that
// level fails the run anyway.
func (r *run) checksRows() bool {
	hasGuardedTables := r.report.Level != fence.LevelCooperative && r.report.Level != fence.LevelNone
	return !r.report.Cooperative || hasGuardedTables
}

// noteCooperative lists what a run cannot show under a cooperative SQL guard.
func (r *run) noteCooperative() {
	if !r.checksRows() {
		r.skip(fmt.Sprintf("writes without their resource's token (%d, %d, %d): a cooperative guard does not check them",
			caseNoToken, caseOtherResource, caseSimilarName))
	}
	user, ok := r.target.(*userPaths)
	if !ok || !r.report.Cooperative {
		return
	}
	for _, p := range user.paths {
		if p.SQL != "" && !slices.ContainsFunc(p.statements, usesToken) {
			r.skip(fmt.Sprintf("whether your application presents a token on the path %q: the check presented it", p.Name))
		}
	}
}

// expectNeedsToken expects a write without a token to be rejected, unless a cooperative guard allows it.
func (r *run) expectNeedsToken(number int, path, what string) {
	switch {
	case !r.checksRows():
	case r.Owners && r.report.Cooperative:
		// Accept either outcome. The database has both a cooperative guard and guarded tables, and it is unknown
		// whether the user's write path touches a guarded table.
		before, value := r.expectUndisturbed(r.Resource), r.newValue()
		err := r.write(path, r.Resource, value)
		after := r.observe(r.Resource)
		unchecked := err == nil && after.matches(state{value, before.mark})
		r.record(Result{Case: number, Path: path, What: what, Expected: "rejected if its table is guarded, else NOT CHECKED",
			Seen: verdict(err) + ", " + after.String(), OK: unchecked || isRejection(err) && after == before})
	default:
		r.expectRejection(number, path, what, r.Resource)
	}
}
