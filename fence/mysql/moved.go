package mysql

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// Triggers follow a renamed table, and keep their names. So after a swap, the replaced table has the triggers whose names
// the new table needs. Only Install can drop them: MySQL cannot prepare DROP TRIGGER, so a script can name no trigger
// that it has looked up, and drop none on a condition.

// dropMovedTriggers frees the triggers' names after a swap. It returns the tables that had them.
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

// movedTriggers completes a SELECT of the triggers that were installed under the table's name, and are on another table.
func (t table) movedTriggers() string {
	return " FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = " + t.schemaSQL() +
		" AND EVENT_OBJECT_TABLE <> " + literal(t.name) + "\n  AND " + t.isOwnTrigger()
}

// isOwnTrigger is a condition on information_schema.TRIGGERS, like [table.ownsTrigger].
func (t table) isOwnTrigger() string {
	var names []string
	for _, name := range t.triggerNames() {
		names = append(names, literal(name), literal(standInName(name)))
	}
	return "CAST(TRIGGER_NAME AS BINARY) IN (" + strings.Join(names, ", ") + ")"
}

// replacedRefusal stops an installation's script if the replaced table still has the triggers.
func (t table) replacedRefusal() []statement {
	why := "SELECT (SELECT CONCAT('fence refused: table was replaced; first run highwater fence uninstall --table ', " +
		"TRIGGER_SCHEMA, '.', " + literal(t.name) + ")" + t.movedTriggers() + " LIMIT 1) INTO @fence_why"
	return append([]statement{{sql: why}}, refuseIfWhy...)
}

// renamedRefusal stops an uninstallation's script that would leave the table guarded under an earlier name. If the
// table's own triggers have moved too, tables have exchanged their names, and each table needs that script.
func (t table) renamedRefusal() []statement {
	why := "SELECT (SELECT 'fence refused: table was renamed; uninstall it under its earlier name, which highwater fence status lists'" +
		"\n  FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = " + t.schemaSQL() + " AND EVENT_OBJECT_TABLE = " + literal(t.name) +
		"\n  AND " + isGuarding + " AND TRIGGER_NAME NOT REGEXP '^fence_trace_[0-9]+$' AND NOT " + t.isOwnTrigger() +
		"\n  AND NOT EXISTS (SELECT 1" + t.movedTriggers() + ") LIMIT 1) INTO @fence_why"
	return append([]statement{{sql: why}}, refuseIfWhy...)
}
