package scenarios

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

func TestBlocksSucceedBesideEveryFenceCommand(t *testing.T) {
	testkit.SkipIfShort(t, "starts a node and runs commands")
	t.Parallel()
	type helper struct {
		kinds string
		on    func() blocktest.Helper // returns it for the next database
	}
	const all = "postgresql mysql sqlite"
	helpers := map[string]helper{}
	for name, kinds := range map[string]string{"sql": all, "pgx": "postgresql"} {
		helpers[name] = helper{kinds, func() blocktest.Helper { return patientGoHelper(name) }}
	}
	addRunners := func(kinds map[string]string, command ...string) {
		for name, kinds := range kinds {
			runner := blocktest.Start(t, command...)
			helpers[name] = helper{kinds, func() blocktest.Helper { return runner.Helper(name) }}
		}
	}
	if testkit.Slow {
		addRunners(map[string]string{
			"session": all, "django": all, "psycopg": "postgresql", "asyncpg": "postgresql", "pymysql": "mysql", "sqlite3": "sqlite",
		}, python, testkit.Path("clients/python/tests/blocks.py"))
		addRunners(map[string]string{"pg": "postgresql", "mysql2": "mysql"}, "node", nodeScript(t, "blocks.js"), typeScriptPage)
	}

	endpoint := clustertest.Single(t)
	for _, db := range blocktest.CommandDatabases(t) {
		its := map[string]blocktest.Helper{}
		for name, h := range helpers {
			if slices.Contains(strings.Fields(h.kinds), db.Kind) {
				its[name] = h.on()
			}
		}
		t.Run(db.String(), func(t *testing.T) { db.CheckBesideCommands(t, its, endpoint) })
	}
}

// patientGoHelper sets the busy timeout that the manual requires on SQLite.
func patientGoHelper(name string) blocktest.Helper {
	helper := goHelper(name)
	return func(t *testing.T, db *blocktest.Database, call blocktest.Call, body func(blocktest.Do) error) blocktest.Report {
		if db.Kind == "sqlite" {
			db = &blocktest.Database{Kind: db.Kind, Address: db.Address + "?_pragma=busy_timeout(30000)"}
		}
		return helper(t, db, call, body)
	}
}
