package blocktest

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

const costPage = "docs/reference/transactions.md"

// latency delays each response. Otherwise a response could overtake the rest of a pipelined request, which would then
// count twice.
const latency = 3 * time.Millisecond

// CountedDatabases returns the databases of [Databases] that have a server, with the latency that an exact count needs.
func CountedDatabases(t *testing.T) []*Database {
	all := slices.DeleteFunc(Databases(t), func(db *Database) bool { return db.Kind == "sqlite" })
	for _, db := range all {
		db.relay.latency.Store(int64(latency))
	}
	return all
}

// CheckRoundTrips compares the round trips that a helper adds to a transaction with the helper's row in the manual's
// table.
func (db *Database) CheckRoundTrips(t *testing.T, row string, helper Helper) {
	const unfenced = 3 // BEGIN, the write and COMMIT
	var added []int64
	counting := func(t *testing.T, db *Database, call Call, body func(Do) error) Report {
		before := db.relay.trips.Load()
		call.Continues = len(added) > 0
		report := helper(t, db, call, body)
		added = append(added, db.relay.trips.Load()-before-unfenced)
		return report
	}
	// Some blocks also connect, prepare a statement, or check a connection that was idle. So the least count applies.
	for range 10 {
		if r := Run(t, db, counting, []string{"write"}); r.Outcome != Success || Judge(r) != nil {
			t.Fatalf("%s (%s): got %+v, want a checked write", row, db, r)
		}
	}
	if got, want := strconv.FormatInt(slices.Min(added), 10), db.published(t, row); got != want {
		t.Errorf("%s (%s) adds %s round trips, the least of %v, but %s says %s", row, db, got, added, costPage, want)
	}
}

func (db *Database) published(t *testing.T, row string) string {
	for line := range strings.Lines(testkit.Read(t, costPage)) {
		if rest, found := strings.CutPrefix(line, "| "+row+" |"); found {
			column := slices.Index([]string{"postgresql", "mysql"}, db.Kind)
			return strings.TrimSpace(strings.Split(rest, "|")[column])
		}
	}
	t.Fatalf("%s has no row %q", costPage, row)
	return ""
}
