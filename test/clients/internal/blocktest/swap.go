package blocktest

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/mytest"
)

// SwapDatabase returns a database for [Database.CheckSwappedTable], on a new server of MariaDB or MySQL.
func SwapDatabase(t *testing.T) *Database { return onMySQL(t, mytest.Start(t), "enforcing") }

// CheckSwappedTable checks that the blocks of a table's resources fail while the table has lost its triggers, and that
// other blocks succeed. The table's blocks must also fail while the guard lacks its check for lost triggers.
func (db *Database) CheckSwappedTable(t *testing.T, helper Helper) {
	install := func() {
		testbin.Run(t, nil, testbin.Current(t), "fence", "install", db.target(), "--table", "swapped", "--resource", "'swapped/' || name")
	}
	// The blocks write to the table items, which stays guarded.
	succeeds := func(prefix, when string) {
		if r := db.writeOnce(t, helper, prefix+rand.Text()[:12], false); r.Outcome != Success {
			t.Errorf("a block %s: got %s, want success", when, r.Detail)
		}
	}
	fails := func(want string) error {
		resource := "swapped/" + rand.Text()[:12]
		r := db.writeOnce(t, helper, resource, false)
		var rows int
		testkit.Must(t, db.admin.QueryRow("SELECT count(*) FROM items WHERE name = '"+resource+"'").Scan(&rows))
		if r.Outcome != RolledBack || !strings.Contains(r.Detail, want) || rows != 0 {
			return fmt.Errorf("got %s (%s) and %d rows, want a rollback that says %q", r.Outcome, r.Detail, rows, want)
		}
		return nil
	}
	const swap = "CREATE TABLE copy LIKE swapped; RENAME TABLE swapped TO old, copy TO swapped; DROP TABLE old"
	db.exec(t, "CREATE TABLE IF NOT EXISTS swapped (name VARCHAR(64))")
	install()
	succeeds("swapped/", "before the swap")
	db.exec(t, swap)
	namesTable := "--table " + db.Name + ".swapped"
	testkit.Eventually(t, "the pass to expire", func() error { return fails(namesTable) })
	succeeds("swap/", "with another prefix")
	testkit.Must(t, fails(namesTable))

	db.exec(t, "DROP TABLE swapped")
	testkit.Must(t, fails("earlier database of this name"))

	db.exec(t, "CREATE TABLE swapped (name VARCHAR(64)); DROP PROCEDURE fence.check_tables")
	testkit.Must(t, fails("highwater fence install"))
	install()
	succeeds("swapped/", "after the repair")
}
