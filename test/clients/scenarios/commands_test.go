//go:build !java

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
	databases, endpoint := blocktest.CommandDatabases(t), clustertest.Single(t)
	check := func(t *testing.T, find func(string) blocktest.Helper, kinds map[string]string) {
		for name, kinds := range kinds {
			for _, db := range databases {
				if slices.Contains(strings.Fields(kinds), db.Kind) {
					t.Run(name+"/"+db.String(), func(t *testing.T) { db.CheckBesideCommands(t, find(name), endpoint) })
				}
			}
		}
	}
	const all = "postgresql mysql sqlite"

	t.Run("go", func(t *testing.T) { check(t, patientGoHelper, map[string]string{"sql": all, "pgx": "postgresql"}) })
	if testkit.ByTier(t, true, true, false) {
		return
	}
	t.Run("python", func(t *testing.T) {
		runner := blocktest.Start(t, python, testkit.Path("clients/python/tests/blocks.py"))
		check(t, runner.Helper, map[string]string{
			"session": all, "django": all, "psycopg": "postgresql", "asyncpg": "postgresql", "pymysql": "mysql", "sqlite3": "sqlite",
		})
	})
	t.Run("typescript", func(t *testing.T) {
		runner := blocktest.Start(t, "env", "PRISMA_MODULES="+nodeTools+"/prisma/node_modules",
			"node", nodeScript(t, "blocks.js"), typeScriptPage)
		check(t, runner.Helper, map[string]string{"pg": "postgresql", "mysql2": "mysql"})
	})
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
