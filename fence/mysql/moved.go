package mysql

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// This file handles a swap, in which a guarded table is renamed and another table takes its name. Triggers follow a
// renamed table, and keep their names. So after a swap, the old table has triggers with the names that the new table
// needs.
//
// Install drops those triggers, whereas a script from Plan can only refuse to run. MySQL does not allow DROP TRIGGER in
// a prepared statement, so a script cannot drop a trigger conditionally, or by a name that it has looked up.

// dropMovedTriggers drops the triggers that were installed under t's name, but have followed a renamed table. It
// returns the tables that had them.
func (t table) dropMovedTriggers(ctx context.Context, conn *sql.Conn) (replaced []table, err error) {
	type trigger struct{ name, table string }
	moved, err := sqlrows.Collect(ctx, conn, func(r *trigger) []any { return []any{&r.name, &r.table} },
		"SELECT TRIGGER_NAME, EVENT_OBJECT_TABLE"+t.movedTriggers())
	if err != nil {
		return nil, err
	}
	for _, m := range moved {
		if err := run(ctx, conn, "DROP TRIGGER "+t.qualify(m.name)); err != nil {
			return nil, err
		}
		if from := (table{t.schema, m.table}); !slices.Contains(replaced, from) {
			replaced = append(replaced, from)
		}
	}
	return replaced, nil
}

// movedTriggers returns the FROM and WHERE clauses that find the triggers that were installed under the table's name,
// but are now on another table.
func (t table) movedTriggers() string {
	return " FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = " + t.schemaSQL() +
		" AND EVENT_OBJECT_TABLE <> " + literal(t.name) + "\n  AND " + t.isOwnTrigger()
}

// isOwnTrigger returns a condition on information_schema.TRIGGERS that matches the names of the guard's triggers for t.
// It is [table.ownsTrigger] in SQL.
func (t table) isOwnTrigger() string {
	var names []string
	for _, name := range t.triggerNames() {
		names = append(names, literal(name), literal(standInName(name)))
	}
	return "CAST(TRIGGER_NAME AS BINARY) IN (" + strings.Join(names, ", ") + ")"
}

// replacedRefusal returns statements that make an installation script fail if t has taken the name of a guarded table
// that was renamed. That table still has triggers with the names that t needs.
func (t table) replacedRefusal() []statement {
	why := "SELECT (SELECT CONCAT('fence refused: table was replaced; first run highwater fence uninstall --table ', " +
		"TRIGGER_SCHEMA, '.', " + literal(t.name) + ")" + t.movedTriggers() + " LIMIT 1) INTO @fence_why"
	return append([]statement{{sql: why}}, refuseIfWhy...)
}

// renamedRefusal returns statements that make an uninstallation script fail if t was guarded under an earlier name. The
// script drops triggers by name, so it would miss the triggers that are named after the earlier name.
//
// The statements allow two tables that have exchanged their names. Each table then has the triggers named after the
// other, and running the scripts for both removes them all.
func (t table) renamedRefusal() []statement {
	why := "SELECT (SELECT 'fence refused: table was renamed; uninstall it under its earlier name, which highwater fence status lists'" +
		"\n  FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = " + t.schemaSQL() + " AND EVENT_OBJECT_TABLE = " + literal(t.name) +
		"\n  AND " + isGuarding + " AND TRIGGER_NAME NOT REGEXP '^fence_trace_[0-9]+$' AND NOT " + t.isOwnTrigger() +
		"\n  AND NOT EXISTS (SELECT 1" + t.movedTriggers() + ") LIMIT 1) INTO @fence_why"
	return append([]statement{{sql: why}}, refuseIfWhy...)
}
