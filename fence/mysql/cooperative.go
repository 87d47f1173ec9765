package mysql

import (
	"context"
	"database/sql"
	_ "embed"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/lease"
)

// cooperativeName is the made-up table name under which fence.protected and fence.no_evict list a database's
// cooperative guard. Older releases take that entry for a guarded table, which protects its marks: they refuse to drop
// them, or to reset or prune them from another database.
const cooperativeName = "(cooperative)"

func (t table) isCooperative() bool { return t.name == cooperativeName }

//go:embed sql/cooperative.sql
var cooperativeSQL string

// hadCooperativeSQL has a row if the server has had a cooperative guard.
const hadCooperativeSQL = `SELECT 1 FROM information_schema.ROUTINES
      WHERE ROUTINE_SCHEMA = 'fence' AND ROUTINE_NAME = 'is_cooperative'`

// findCooperative returns the entry for the cooperative guard of the connection's database.
func findCooperative(ctx context.Context, q sqlrows.Querier) (table, error) {
	database, err := currentDatabase(ctx, q)
	if err == nil && database == "" {
		err = lease.BadRequest("target", "must include the application's database, to which a cooperative guard belongs")
	}
	return table{database, cooperativeName}, err
}

// registerCooperative returns the statements that record a cooperative guard in the current database. They recreate the
// procedure fence.is_cooperative, which drops its grants. The grants follow immediately, so that writers keep them even
// if a later statement fails.
func registerCooperative() []statement {
	return append(slices.Concat(refuseIf("'the server'", unfitServerQuery), both.parse(DefaultLockTimeout, cooperativeSQL),
		grantToWriters("is_cooperative")),
		statement{sql: "REPLACE INTO fence.protected VALUES (DATABASE(), " + literal(cooperativeName) + ", '')"})
}

// UninstallCooperative removes the cooperative guard of db's default database and keeps the marks, so that writers can
// still present tokens. With dropMarks it removes everything that Install created on the server, and fails if a table
// is still guarded, or another database has a cooperative guard.
func UninstallCooperative(ctx context.Context, db *sql.DB, dropMarks bool) error {
	return UninstallCooperativeAndTable(ctx, db, "", dropMarks)
}

// UninstallCooperativeAndTable is [UninstallCooperative] and, unless the table's name is empty, [Uninstall]. If either is
// refused, nothing changes.
func UninstallCooperativeAndTable(ctx context.Context, db *sql.DB, name string, dropMarks bool) error {
	return uninstall(ctx, db, dropMarks, func(conn *sql.Conn) ([]table, error) {
		cooperative, err := findCooperative(ctx, conn)
		if err != nil || name == "" {
			return []table{cooperative}, err
		}
		t, err := find(ctx, conn, name)
		// Remove the table's guard first. Only that step can time out on a lock, and nothing has changed yet if it
		// does.
		return []table{t, cooperative}, err
	})
}

// installations reports whether a database has a cooperative guard, and whether it has guarded tables. An empty name
// stands for the whole server.
func installations(all []guarded, database string) (cooperative, tables bool) {
	for _, g := range all {
		if g.within(database) && g.table != probed {
			cooperative, tables = cooperative || g.isCooperative(), tables || !g.isCooperative()
		}
	}
	return cooperative, tables
}

// cooperative adds a finding for each cooperative guard among the entries of fence.protected, or a finding that the
// database has no guard at all.
func (v *inspection) cooperative(entries []guarded) error {
	for _, g := range entries {
		if g.isCooperative() && g.schema != v.database {
			v.find(fence.Note, g.schema, "has a cooperative guard, which shares the server's marks")
		}
	}
	var hasTables bool
	v.to.Cooperative, hasTables = installations(entries, v.database)
	if !v.to.Cooperative {
		if !hasTables {
			v.find(fence.Broken, "guard", "no table is guarded")
		}
		return nil
	}
	note, level := sqlguard.Cooperative(hasTables, v.best)
	v.to.Findings, v.best = append(v.to.Findings, note), level
	why, err := unfitServer(v.ctx, v.conn)
	if why != "" {
		v.find(fence.Broken, "server", "%s", why)
	}
	return err
}

// unawareWriters warns of writer accounts that may not call fence.is_cooperative, which the Python client needs. An
// account lacks that grant if an older release has added it, for example.
func (v *inspection) unawareWriters() error {
	if !v.to.Cooperative {
		return nil
	}
	aware, err := grantees(v.ctx, v.conn, "is_cooperative")
	if err != nil {
		return err
	}
	unaware := slices.DeleteFunc(slices.Clone(v.to.Writers), func(name string) bool { return slices.Contains(aware, name) })
	if len(unaware) > 0 {
		v.warn("guard", "%s cannot call fence.is_cooperative, which the Python client needs; "+
			"reinstall with --cooperative", strings.Join(unaware, ", "))
	}
	return nil
}
