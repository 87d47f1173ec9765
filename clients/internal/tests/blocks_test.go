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

// isLimit reports whether the manual lists a result among those that the helper can get wrong.
func (h blockHelper) isLimit(r blocktest.Result) bool {
	switch h.name {
	case "asyncpg", "wrapper":
		return r.HidesCommit()
	case "psycopg", "psycopg2", "async-psycopg":
		return r.RollsBackAfterCommit()
	case "pymysql", "mysqlclient", "autocommit", "joined", "mysql2", "knex-mysql2":
		return r.DeadlockHidesCommit()
	}
	return false
}

// outcomeAfter returns the outcome of a block that ends with a step of mayEndWith.
func (h blockHelper) outcomeAfter(step string, db *blocktest.Database) blocktest.Outcome {
	commits := step == "commit" || db.Kind == "mysql"
	if commits && db.Guard == "cooperative" && h.name != "knex" { // Knex itself refuses statements after a commit
		return blocktest.Unknown
	}
	return blocktest.Success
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
						blocktest.CheckExcept(t, db, helper, h.isLimit, strings.Fields(h.lacks)...)
					}
					for step := range strings.FieldsSeq(h.mayEndWith) {
						want := h.outcomeAfter(step, db)
						r := blocktest.Run(t, db, helper, []string{"write", step})
						if err := blocktest.Judge(r); err != nil || r.Outcome != want {
							t.Errorf("a block that ends with %s: got %+v (%v), want %s", step, r, err, want)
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
		// node-postgres streams only with another package, and the manual rules out its timeout where an ORM rolls back.
		const faults = "stream timeout "
		const control = faults + "begin commit rollback close"
		runner := blocktest.Start(t, "env", "PRISMA_MODULES="+nodeTools+"/prisma/node_modules",
			"node", nodeScript(t, "blocks.js"), typeScriptPage)
		check(t, runner.Helper, testkit.First(3, []blockHelper{
			{"pg", "postgresql", "stream", "commit"},
			{"mysql2", "mysql", "", ""},
			{"knex", "postgresql", faults + "begin close", "commit"},
			{"wrapper", "postgresql", "stream", "commit"},
			{"knex-mysql2", "mysql", faults + "close", ""},
			{"typeorm", "postgresql", "stream close", ""},
			{"sequelize", "postgresql", faults + "begin close", ""},
			{"drizzle-orm", "postgresql", faults + "begin commit close", ""},
			{"kysely", "postgresql", control, ""},
			{"postgres", "postgresql", control, ""},
			{"@prisma", "postgresql", control, ""},
		}))
	})
}
