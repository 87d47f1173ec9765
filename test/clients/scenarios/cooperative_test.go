//go:build slow

package scenarios

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestPythonFencesSharedTables(t *testing.T) {
	t.Parallel()
	unittest(t, pythonDatabases(t), "test_cooperative")
}

func TestTypeScriptFencesSharedTables(t *testing.T) {
	t.Parallel()
	script := nodeScript(t, "cooperative.test.js")
	socket := startMariaDB(t, "CREATE DATABASE shop; USE shop; "+payments)
	postgres, db := startPostgres(t)
	_, err := db.Exec(payments)
	must(t, err)
	env := []string{"POSTGRES_URL=" + postgres, "MYSQL_URL=mysql://root@localhost/shop?socketPath=" + socket}
	fence := func(verb string, options ...string) {
		for _, target := range []string{postgres, "mysql://root@/shop?socket=" + socket} {
			run(t, nil, append([]string{testbin.Current(t), "fence", verb, target}, options...)...)
		}
	}

	fence("install", "--cooperative")
	run(t, env, "node", script)

	fence("install", "--table", "payments", "--resource", "'billing'", "--operations", "update,delete")
	fence("uninstall", "--cooperative")
	run(t, env, "node", script)
}
