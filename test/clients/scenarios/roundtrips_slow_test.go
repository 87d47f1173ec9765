//go:build slow

package scenarios

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

// Java's rows have a test of this name in clients/java.
func TestRoundTripsMatchTheManual(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	py := blocktest.Start(t, python, testkit.Path("clients/python/tests/blocks.py"))
	node := blocktest.Start(t, "node", nodeScript(t, "blocks.js"), typeScriptPage)
	for _, db := range blocktest.CountedDatabases(t) {
		db.CheckRoundTrips(t, "Go, `InTx` for `database/sql`", goHelper("sql"))
		db.CheckRoundTrips(t, "Python, `dbapi.fenced` with autocommit on", py.Helper("autocommit"))
		db.CheckRoundTrips(t, "Python, `django.fenced`", py.Helper("django"))
		db.CheckRoundTrips(t, "Python, `sqlalchemy.fenced` with `pool_pre_ping`", py.Helper("session"))
		if db.Kind == "mysql" {
			db.CheckRoundTrips(t, "TypeScript, `fenced`", node.Helper("mysql2"))
			db.CheckRoundTrips(t, "TypeScript, `fenced` for Knex", node.Helper("knex-mysql2"))
			continue
		}
		db.CheckRoundTrips(t, "Go, `fencepgx.InTx`", goHelper("pgx"))
		db.CheckRoundTrips(t, "TypeScript, `fenced`", node.Helper("pg"))
		db.CheckRoundTrips(t, "TypeScript, `fenced` with a wrapper", node.Helper("wrapper"))
		db.CheckRoundTrips(t, "TypeScript, `fenced` for Knex", node.Helper("knex"))
	}
}
