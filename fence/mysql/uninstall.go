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
	return uninstall(ctx, db, dropMarks, func(conn *sql.Conn) (table, error) {
		if name == "" && dropMarks {
			return table{}, nil
		}
		return find(ctx, conn, name)
	})
}

// uninstall removes the entry of fence.protected that entry returns, unless that is empty.
func uninstall(ctx context.Context, db *sql.DB, dropMarks bool, entry func(*sql.Conn) (table, error)) error {
	return change(ctx, db, DefaultLockTimeout, func(conn *sql.Conn) error {
		if err := run(ctx, conn, lockInstallers); err != nil {
			return err
		}
		if err := installed(ctx, conn); err != nil {
			return err
		}
		t, err := entry(conn)
		if err != nil {
			return err
		}
		if err := checkUninstall(ctx, conn, t, dropMarks); err != nil {
			return err
		}
		if t != (table{}) {
			if err := t.unguard(ctx, conn); err != nil || !dropMarks {
				return err
			}
		}
		if err := dropDatabase(ctx, conn); err != nil {
			return err
		}
		return run(ctx, conn, "DROP USER IF EXISTS "+account(owner))
	})
}

// checkUninstall refuses to remove an entry that does not exist, or marks that another entry uses.
func checkUninstall(ctx context.Context, conn *sql.Conn, t table, dropMarks bool) error {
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
		if g.table != t {
			others = append(others, g.String())
		}
	}
	switch {
	case dropMarks && slices.Contains(others, table{database, cooperativeName}.String()):
		return sqlguard.StillCooperative()
	case dropMarks && len(others) > 0:
		return lease.BadRequest("drop-marks", "the marks are still used by %s", strings.Join(others, ", "))
	case dropMarks, len(others) < len(all): // the marks may be dropped after the last entry
		return nil
	case t.isCooperative():
		return sqlguard.NotCooperative()
	}
	return lease.BadRequest("table", "%s is not guarded", t)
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
		_, err := conn.ExecContext(ctx, "DELETE FROM "+list+" WHERE table_schema = ? AND table_name = ?", t.schema, t.name)
		if ignore(err, errNoTable) != nil {
			return err
		}
	}
	return dropUnusedMaintainers(ctx, conn)
}
