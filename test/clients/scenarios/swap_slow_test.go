//go:build slow

package scenarios

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

// On MariaDB and MySQL, each helper calls the check itself. Java's have a test of this name in clients/java.
func TestSwappedTableFailsABlock(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	db := blocktest.SwapDatabase(t)
	py := blocktest.Start(t, python, testkit.Path("clients/python/tests/blocks.py"))
	node := blocktest.Start(t, "node", nodeScript(t, "blocks.js"), typeScriptPage)
	for name, helper := range map[string]blocktest.Helper{
		"sql": goHelper("sql"), "orm": goHelper("orm"), "mysql2": node.Helper("mysql2"),
		"pymysql": py.Helper("pymysql"), "django": py.Helper("django"), "session": py.Helper("session"),
	} {
		t.Run(name, func(t *testing.T) { db.CheckSwappedTable(t, helper) })
	}
}
