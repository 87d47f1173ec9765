package blocktest

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/mytest"
)

// SwapDatabase returns a database for [Database.CheckSwappedTable], on a new server of MariaDB or MySQL.
func SwapDatabase(t *testing.T) *Database { return onMySQL(t, mytest.Start(t), "enforcing") }

// CheckSwappedTable requires a lease's first block to fail while the guarded table has lost its triggers, and only then.
func (db *Database) CheckSwappedTable(t *testing.T, helper Helper) {
	succeeds := func(when string) {
		if r := db.writeOnce(t, helper, rand.Text(), false); r.Outcome != Success {
			t.Errorf("a block %s: got %s, want success", when, r.Detail)
		}
	}
	db.exec(t, "CREATE TABLE copy LIKE items; RENAME TABLE items TO old, copy TO items; DROP TABLE old")
	r := db.writeOnce(t, helper, rand.Text(), false)
	var rows int
	testkit.Must(t, db.admin.QueryRow("SELECT count(*) FROM items").Scan(&rows))
	if r.Outcome != RolledBack || !strings.Contains(r.Detail, "--table "+db.Name+".items") || rows != 0 {
		t.Errorf("a block after the swap: got %s (%s) and %d rows, want a rollback that names the table", r.Outcome, r.Detail, rows)
	}
	db.exec(t, "DROP PROCEDURE fence.check_triggers; DROP TRIGGER fence.admit; DROP TRIGGER fence.enter")
	succeeds("under a guard without the check")
	testbin.Run(t, nil, testbin.Current(t), "fence", "install", db.target(), "--table", "items", "--resource", "name")
	succeeds("after the repair")
}
