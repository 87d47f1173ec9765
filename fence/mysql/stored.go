package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// stored returns the options of the earlier installation that o replaces. It tolerates the missing tables of an old or
// damaged guard.
func (o InstallOptions) stored(ctx context.Context, conn *sql.Conn) (s sqlguard.Stored, err error) {
	var t table
	if o.Cooperative {
		t, err = findCooperative(ctx, conn)
	} else {
		t, err = find(ctx, conn, o.Table)
	}
	if err != nil {
		return s, err
	}
	var seconds int
	err = conn.QueryRowContext(ctx, "SELECT IFNULL(MAX(lock_timeout), 0) FROM fence.settings").Scan(&seconds)
	if ignore(err, errNoDatabase, errNoTable) != nil {
		return s, err
	}
	s.LockTimeout = time.Duration(seconds) * time.Second
	entries, err := protected(ctx, conn)
	if err != nil {
		return s, ignore(err, errNoDatabase, errNoTable)
	}
	triggers, err := sqlrows.Texts(ctx, conn, `SELECT TRIGGER_NAME FROM information_schema.TRIGGERS
		WHERE EVENT_OBJECT_SCHEMA = ? AND EVENT_OBJECT_TABLE = ?`, t.schema, t.name)
	if err != nil {
		return s, err
	}
	i := slices.IndexFunc(entries, func(g guarded) bool { return g.table == t })
	// The table may have been guarded under an earlier name. Find that entry by the table's triggers, which keep their
	// names when it is renamed.
	if i < 0 {
		i = slices.IndexFunc(entries, func(g guarded) bool {
			return g.schema == t.schema && slices.ContainsFunc(triggers, g.ownsTrigger)
		})
	}
	if i < 0 {
		return s, nil
	}
	g := entries[i]
	s.Found = true
	if !o.Cooperative {
		s.Resource, s.Mode = g.resource, g.mode
		s.Columns, s.AllowInsert, s.Maintainers, s.Operations = g.Columns, g.AllowInsert, g.Maintainers, g.Operations
	}
	noEvict, err := noEvictTables(ctx, conn)
	s.NoEvict = slices.Contains(noEvict, g.String())
	return s, ignore(err, errNoTable)
}

// refusals returns the statements that make an installation script fail if one of the options in keep is stored with a
// value other than its default. The script would otherwise reset that option.
func (t table) refusals(keep fence.Keep) []statement {
	schema, entry := t.schemaSQL(), t.entrySQL()
	exempts := func(field string) string {
		return fmt.Sprintf(`SELECT 1 FROM fence.exemptions%s AND INSTR(exemptions, '"%s":')`, entry, field)
	}
	var all []statement
	// Each group of queries runs only if its table exists, because the server may have an old guard, or none.
	check := func(table string, queries map[fence.Keep]string) {
		for _, r := range sqlguard.Refusals(keep, queries) {
			set := fmt.Sprintf("SELECT IF(EXISTS (%s), %s, @fence_why) INTO @fence_why",
				r.Query, literal("fence refused: "+r.Message))
			all = append(all, ifListExists(table, set)...)
		}
	}
	check("settings", map[fence.Keep]string{
		fence.KeepLockTimeout: fmt.Sprint("SELECT 1 FROM fence.settings WHERE lock_timeout <> ", DefaultLockTimeout.Seconds()),
		fence.KeepMode: fmt.Sprintf("SELECT 1 FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = %s "+
			"AND EVENT_OBJECT_TABLE = %s AND INSTR(ACTION_STATEMENT, %s)", schema, literal(t.name), literal("CALL "+reportRow)),
	})
	// Also detect report mode from the guard's lists, which works even if the table has lost its triggers: such a table
	// is in fence.prefixes, but not in fence.watched.
	check("prefixes", map[fence.Keep]string{
		fence.KeepMode: "SELECT 1 FROM fence.prefixes JOIN fence.protected USING (table_schema, table_name)" + entry +
			" AND NOT EXISTS (SELECT 1 FROM fence.watched" + entry + ")",
	})
	check("no_evict", map[fence.Keep]string{fence.KeepNoEvict: "SELECT 1 FROM fence.no_evict" + entry})
	check("exemptions", map[fence.Keep]string{
		fence.KeepOperations: exempts("operations"), fence.KeepColumns: exempts("columns"),
		fence.KeepAllowInsert: exempts("allow_insert"), fence.KeepMaintainers: exempts("maintainers"),
	})
	if len(all) == 0 {
		return nil
	}
	return slices.Concat([]statement{{sql: "SET @fence_why = NULL"}}, all, refuseIfWhy)
}
