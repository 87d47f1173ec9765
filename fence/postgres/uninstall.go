package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence/internal/sqlguard"
)

// Uninstall removes the guard from a table, named as in SQL or, if it was dropped, as [Status] lists it. The marks
// are kept, and the table's writers can still present tokens, unless dropMarks is set. That drops the schema fence,
// needs no table, and is refused while another table is guarded or the database has a cooperative guard. A guard from
// before v0.7.0 revokes the permission of writers that have no other table, so upgrade it first.
func Uninstall(ctx context.Context, conn *pgx.Conn, table string, dropMarks bool) error {
	cooperative, err := checkUninstall(ctx, conn)
	switch {
	case err != nil:
		return err
	case dropMarks && cooperative:
		return sqlguard.StillCooperative()
	case dropMarks && table == "":
		return uninstall(ctx, conn, "", true)
	}
	statement, err := unprotectSQL(ctx, conn, table, dropMarks)
	if err != nil {
		return err
	}
	return uninstall(ctx, conn, statement, dropMarks)
}

func unprotectSQL(ctx context.Context, conn *pgx.Conn, table string, dropMarks bool) (string, error) {
	rel, err := relation(ctx, conn, table)
	statement := fmt.Sprintf("SELECT fence.unprotect(coalesce(fence._name(%d), %s))", rel, literal(table))
	if dropMarks { // the last table may have been uninstalled earlier
		statement += " WHERE EXISTS (SELECT FROM fence.protected)"
	}
	return statement, err
}

// UninstallCooperative removes the cooperative guard. The marks are kept, and its writers can still present tokens,
// unless dropMarks is set. That drops the schema fence, and is refused while a table is guarded.
func UninstallCooperative(ctx context.Context, conn *pgx.Conn, dropMarks bool) error {
	return UninstallCooperativeAndTable(ctx, conn, "", dropMarks)
}

// UninstallCooperativeAndTable is [UninstallCooperative] and, unless the table's name is empty, [Uninstall]. If either is
// refused, nothing changes.
func UninstallCooperativeAndTable(ctx context.Context, conn *pgx.Conn, table string, dropMarks bool) error {
	var ofDatabase, ofTable string
	cooperative, err := checkUninstall(ctx, conn)
	switch {
	case err != nil:
		return err
	case cooperative:
		ofDatabase = "SELECT fence.uninstall_cooperative();\n"
	case !dropMarks || table != "": // the marks alone may be dropped later
		return sqlguard.NotCooperative()
	}
	if table != "" {
		if ofTable, err = unprotectSQL(ctx, conn, table, dropMarks); err != nil {
			return err
		}
	}
	return uninstall(ctx, conn, ofDatabase+ofTable, dropMarks)
}

// checkUninstall fails unless the database has a guard that can be changed.
func checkUninstall(ctx context.Context, conn *pgx.Conn) (cooperative bool, err error) {
	if err := CheckWritable(ctx, conn); err != nil {
		return false, err
	}
	if err := installed(ctx, conn); err != nil {
		return false, err
	}
	err = transact(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, ownNames); err != nil {
			return err
		}
		return tx.QueryRow(ctx, isCooperativeSQL).Scan(&cooperative)
	})
	return cooperative, err
}

// uninstall runs a statement, which may be empty, without the event triggers.
func uninstall(ctx context.Context, conn *pgx.Conn, statement string, dropMarks bool) error {
	then := "events"
	if dropMarks {
		then = "drop"
	}
	return run(ctx, conn, ownNames+"; SET LOCAL client_min_messages = warning; SET LOCAL "+
		lockTimeout(DefaultLockTimeout)+dropEvents+statement+";\n"+script(then))
}
