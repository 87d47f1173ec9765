package mysql

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/lease"
)

// Uninstall removes the guard from a table and keeps the marks. With dropMarks it removes everything that
// Install created on the server, needs no table, and fails if another table is still guarded, or a database has a
// cooperative guard.
func Uninstall(ctx context.Context, db *sql.DB, name string, dropMarks bool) error {
	return uninstall(ctx, db, dropMarks, func(conn *sql.Conn) ([]table, error) {
		if name == "" && dropMarks {
			return nil, nil
		}
		t, err := find(ctx, conn, name)
		return []table{t}, err
	})
}

// uninstall removes the entries of fence.protected that list returns. DDL cannot be rolled back, so it checks all first.
func uninstall(ctx context.Context, db *sql.DB, dropMarks bool, list func(*sql.Conn) ([]table, error)) error {
	return change(ctx, db, DefaultLockTimeout, func(conn *sql.Conn) error {
		if err := run(ctx, conn, lockInstallers); err != nil {
			return err
		}
		if err := installed(ctx, conn); err != nil {
			return err
		}
		entries, err := list(conn)
		if err != nil {
			return err
		}
		if err := checkUninstall(ctx, conn, entries, dropMarks); err != nil {
			return err
		}
		for _, t := range entries {
			if err := t.unguard(ctx, conn); err != nil {
				return err
			}
		}
		if !dropMarks {
			return nil
		}
		if err := dropDatabase(ctx, conn); err != nil {
			return err
		}
		return run(ctx, conn, "DROP USER IF EXISTS "+account(owner))
	})
}

// checkUninstall refuses to remove an entry that does not exist, or marks that another entry uses.
func checkUninstall(ctx context.Context, conn *sql.Conn, entries []table, dropMarks bool) error {
	all, err := protected(ctx, conn)
	if err != nil {
		return err
	}
	database, err := currentDatabase(ctx, conn)
	if err != nil {
		return err
	}
	var others []string
	for _, g := range all {
		if !slices.Contains(entries, g.table) {
			others = append(others, g.String())
		}
	}
	switch {
	case dropMarks && slices.Contains(others, table{database, cooperativeName}.String()):
		return sqlguard.StillCooperative()
	case dropMarks && len(others) > 0:
		return lease.BadRequest("drop-marks", "the marks are still used by %s", strings.Join(others, ", "))
	case dropMarks && len(entries) < 2: // the marks may be dropped after the last entry
		return nil
	}
	for _, t := range entries {
		switch {
		case slices.ContainsFunc(all, func(g guarded) bool { return g.table == t }):
		case t.isCooperative():
			return sqlguard.NotCooperative()
		case !dropMarks:
			return lease.BadRequest("table", "%s is not guarded", t)
		}
	}
	return nil
}

// dropDatabase drops the database fence. Its procedures go first: DROP DATABASE would keep their grants.
func dropDatabase(ctx context.Context, conn *sql.Conn) error {
	names, err := sqlrows.Texts(ctx, conn,
		"SELECT ROUTINE_NAME FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = 'fence'")
	if err == nil {
		err = dropProcedures(ctx, conn, names)
	}
	if err != nil {
		return err
	}
	return run(ctx, conn, "DROP DATABASE IF EXISTS fence")
}

func dropProcedures(ctx context.Context, conn *sql.Conn, names []string) error {
	for _, name := range names {
		if err := run(ctx, conn, "DROP PROCEDURE IF EXISTS fence."+quote(name)); err != nil {
			return err
		}
	}
	return nil
}

// unguard drops the triggers of a table, which may no longer exist, and unregisters it.
func (t table) unguard(ctx context.Context, conn *sql.Conn) error {
	if err := t.unlist(ctx, conn, "fence.watched"); err != nil { // first, or writers would miss the triggers
		return err
	}
	for _, name := range t.triggerNames() {
		for _, name := range []string{name, standInName(name)} {
			err := run(ctx, conn, "DROP TRIGGER IF EXISTS "+t.qualify(name))
			if ignore(err, errNoDatabase, errNoTrigger) != nil {
				return err
			}
		}
	}
	err := run(ctx, conn, "REVOKE SELECT, TRIGGER ON "+t.qualify(t.name)+" FROM "+account(owner))
	if ignore(err, errNoGrant, errNoTableGrant) != nil {
		return err
	}
	for _, list := range []string{"fence.protected", "fence.exemptions", "fence.no_evict"} {
		if err := t.unlist(ctx, conn, list); err != nil {
			return err
		}
	}
	return dropUnusedMaintainers(ctx, conn)
}

// unlist deletes a table's row from one of the guard's lists, which an old guard may lack.
func (t table) unlist(ctx context.Context, conn *sql.Conn, list string) error {
	_, err := conn.ExecContext(ctx, "DELETE FROM "+list+" WHERE table_schema = ? AND table_name = ?", t.schema, t.name)
	return ignore(err, errNoTable)
}
