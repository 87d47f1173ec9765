package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
)

// Uninstall removes the guard from a table. The table is named as in SQL, and may already have been dropped.
//
// Without dropMarks, the marks are kept, and the table's writers can still present tokens. Upgrade a guard from before
// v0.7.0 first, because it would revoke that permission from writers that have no other guarded table.
//
// With dropMarks, Uninstall drops the schema fence, and table may be empty. This is refused while another table is
// guarded or the database has a cooperative guard.
func Uninstall(ctx context.Context, conn *pgx.Conn, table string, dropMarks bool) error {
	cooperative, err := checkUninstall(ctx, conn)
	switch {
	case err != nil:
		return err
	case dropMarks && cooperative:
		return sqlguard.StillCooperative()
	case dropMarks && table == "":
		return uninstall(ctx, conn, "", "", true)
	}
	return uninstall(ctx, conn, table, unprotectSQL(dropMarks), dropMarks)
}

// findTable returns SQL that stores a table's name, its OID and the caller's search path in settings of the
// transaction, for installedName.
func findTable(table string) string {
	return setTable("pg_catalog.to_regclass("+literal(table)+")::pg_catalog.oid") +
		"SELECT pg_catalog.set_config('fence.name', " + literal(table) + ", true),\n" +
		"  pg_catalog.set_config('fence.schemas', pg_catalog.current_schemas(false)::pg_catalog.text, true);\n"
}

// installedName is a SQL expression for the qualified name of the table to uninstall, which the SQL of findTable must
// have stored first. If that table no longer exists, the expression looks for its name in the guard's list of tables.
const installedName = `coalesce(fence._name(` + tableOID + `), (
  SELECT p.relname FROM fence.protected p, unnest(current_setting('fence.schemas')::text[] || '{""}') WITH ORDINALITY s (name, n),
         LATERAL (SELECT s.name || parse_ident(current_setting('fence.name'))) given (parts)
   WHERE parse_ident(p.relname)::name[] = parts[cardinality(parts) - 1:]::name[] ORDER BY s.n LIMIT 1
), current_setting('fence.name'))`

func unprotectSQL(dropMarks bool) string {
	statement := "SELECT fence.unprotect(" + installedName + ")"
	// With dropMarks, call fence.unprotect only if some table is still guarded. The marks can thus be dropped after the
	// last table's guard was removed.
	if dropMarks {
		statement += " WHERE EXISTS (SELECT FROM fence.protected)"
	}
	return statement
}

// PlanUninstall returns the SQL that removes a guard, as UTF-8. Run it like the SQL of [Plan].
func PlanUninstall(o fence.UninstallScript) (string, error) {
	if err := sqlguard.CheckUninstall(o); err != nil {
		return "", err
	}
	var find, statements string
	if o.Cooperative {
		statements = "SELECT fence.uninstall_cooperative();\n"
	}
	if o.Table != "" {
		find = findTable(o.Table)
		statements += "SELECT fence.unprotect(t.name) FROM (SELECT " + installedName + ") t (name)\n" +
			" WHERE EXISTS (SELECT FROM fence.protected p WHERE p.relname = t.name OR p.rel = " + tableOID + ");\n"
	}
	sql := keepingSettings("SET LOCAL " + lockTimeout(DefaultLockTimeout) + find + trust("", false) +
		dropEvents + statements + script("events"))
	if o.NoTransaction {
		return atlasDelimiter + sql, nil
	}
	return setEncoding + begin + sql + "COMMIT;\n", nil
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
	case !dropMarks || table != "": // a missing guard is no error if only the marks are to be dropped
		return sqlguard.NotCooperative()
	}
	if table != "" {
		ofTable = unprotectSQL(dropMarks)
	}
	return uninstall(ctx, conn, table, ofDatabase+ofTable, dropMarks)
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
		if _, err := tx.Exec(ctx, builtinSearchPath); err != nil {
			return err
		}
		return tx.QueryRow(ctx, isCooperativeSQL).Scan(&cooperative)
	})
	return cooperative, err
}

// uninstall drops the guard's event triggers, and runs statement, which can refer to table as installedName. It then
// restores the event triggers or, with dropMarks, drops the schema fence. table and statement may each be empty.
func uninstall(ctx context.Context, conn *pgx.Conn, table, statement string, dropMarks bool) error {
	var find string
	if table != "" {
		find = findTable(table)
	}
	then := "events"
	if dropMarks {
		then = "drop"
	}
	return run(ctx, conn, find+builtinSearchPath+"; SET LOCAL client_min_messages = warning; SET LOCAL "+
		lockTimeout(DefaultLockTimeout)+dropEvents+statement+";\n"+script(then))
}
