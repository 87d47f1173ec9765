//go:build !java

package tests

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/blocktest"
	"github.com/highwater/highwater/internal/testkit/mytest"
	"github.com/highwater/highwater/internal/testkit/pgtest"
)

// blockHelper names a helper, its kinds of database, and the steps for which its library has no call.
type blockHelper struct {
	name, kinds, lacks string
	// mayEndWith lists steps that commit, and that a block under an enforcing guard can still end with.
	mayEndWith string
}

func TestFencedBlocksReportWhatWasSaved(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	slow := testkit.ByTier(false, false, true)
	databases := blocktest.Databases(t, pgtest.Start(t), mytest.Start(t))
	check := func(t *testing.T, find func(string) blocktest.Helper, helpers []blockHelper) {
		for _, h := range helpers {
			for _, db := range databases {
				hasChecks := slow || db.Guard == "cooperative" || h.mayEndWith != ""
				if !hasChecks || !slices.Contains(strings.Fields(h.kinds), db.Kind) {
					continue
				}
				t.Run(h.name+"/"+db.String(), func(t *testing.T) {
					helper := find(h.name)
					if slow || db.Guard == "cooperative" {
						isLimit := func(r blocktest.Result) bool {
							return (h.name == "asyncpg" || h.name == "wrapper") && r.HidesCommit()
						}
						blocktest.CheckExcept(t, db, helper, isLimit, strings.Fields(h.lacks)...)
					}
					for step := range strings.FieldsSeq(h.mayEndWith) {
						r := blocktest.Run(t, db, helper, []string{"write", step})
						if db.Guard == "enforcing" && r.Outcome != blocktest.Success {
							t.Errorf("a block that ends with %s: got %+v, want success", step, r)
						}
					}
				})
			}
		}
	}
	const all = "postgresql mysql sqlite"

	t.Run("go", func(t *testing.T) {
		check(t, goHelper, []blockHelper{
			{"sql", all, "begin close", "truncate"},
			{"pgx", "postgresql", "", ""},
			{"raw", "mysql sqlite", "close", ""},
		})
	})

	script := testkit.Path("clients/python/tests/blocks.py")
	t.Run("python", func(t *testing.T) {
		check(t, blocktest.Start(t, python, script).Helper, testkit.First(5, []blockHelper{
			{"session", all, "", ""},
			{"django", all, "", ""},
			{"psycopg2", "postgresql", "", "commit"},
			{"pymysql", "mysql", "", "commit"},
			{"sqlite3", "sqlite", "", ""},
			{"psycopg", "postgresql", "", "commit"},
			{"mysqlclient", "mysql", "", "commit"},
			{"autocommit", all, "", ""},
			{"joined", all, "export", ""},
			{"connection", all, "", ""},
			{"joined-session", all, "export", ""},
			{"asyncpg", "postgresql", "", "commit"},
			{"async-psycopg", "postgresql", "", ""},
			{"async-session", "postgresql", "", ""},
		}))
	})
	if slow {
		t.Run("strict", func(t *testing.T) {
			check(t, blocktest.Start(t, "env", strict, python, script).Helper, []blockHelper{{"session", "mysql", "", ""}})
		})
	}

	t.Run("typescript", func(t *testing.T) {
		const control = "begin commit rollback close"
		runner := blocktest.Start(t, "env", "PRISMA_MODULES="+nodeTools+"/prisma/node_modules",
			"node", nodeScript(t, "blocks.js"), typeScriptPage)
		check(t, runner.Helper, testkit.First(3, []blockHelper{
			{"pg", "postgresql", "", "commit"},
			{"mysql2", "mysql", "", ""},
			{"knex", "postgresql", "begin close", "commit"},
			{"wrapper", "postgresql", "", "commit"},
			{"typeorm", "postgresql", "close", ""},
			{"sequelize", "postgresql", "begin close", ""},
			{"drizzle-orm", "postgresql", "begin commit close", ""},
			{"kysely", "postgresql", control, ""},
			{"postgres", "postgresql", control, ""},
			{"@prisma", "postgresql", control, ""},
		}))
	})
}
