package sqlite

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Exemptions are the writes to a guarded table that need no token.
//
// Even an exempt insert or update needs PRAGMA recursive_triggers = ON, because without it, OR REPLACE deletes rows
// without firing their triggers. If the field Operations limits the guard to some of insert, update and delete, the
// guard requires that pragma only of transactions that present a token, so that other writers need no change. [Verify]
// reports the writes that can then go unchecked.
//
// A role in the field Maintainers may write without a token after it has inserted a row into fence_maintenance. SQLite
// has no users, so a role is a name that the caller states; it is not authenticated.
type Exemptions fence.Exemptions

func (e Exemptions) describe() []string {
	if len(e.Operations) > 0 {
		return sqlguard.Describe(fence.Exemptions(e), "")
	}
	return sqlguard.Describe(fence.Exemptions(e), " (requires PRAGMA recursive_triggers = ON)")
}

// weakness says how an exempt operation can have the effect of a guarded operation, or is empty if it cannot.
func (e Exemptions) weakness() string {
	switch {
	case sqlguard.Replaceable(fence.Exemptions(e)):
		return sqlguard.ReplaceWeakness
	case slices.Contains(e.Operations, sqlguard.Delete):
		return "REPLACE can delete or overwrite a row without a token, " +
			"unless its connection has PRAGMA recursive_triggers = ON"
	}
	return ""
}

// store returns the SQL that replaces a table's rows in fence_exemptions.
func (e Exemptions) store(table string) string {
	script := "DELETE FROM fence_exemptions WHERE name = " + literal(table) + ";\n"
	add := func(kind string, values ...string) {
		for _, v := range values {
			script += fmt.Sprintf("INSERT INTO fence_exemptions VALUES (%s, '%s', %s);\n", literal(table), kind, literal(v))
		}
	}
	add("column", e.Columns...)
	add("operation", e.Operations...)
	add("maintainer", e.Maintainers...)
	if e.AllowInsert {
		add("insert", "")
	}
	return script
}

// loadExemptions reads a table's exemptions from fence_exemptions. It returns none for the guard of an earlier release,
// which lacks that table.
func loadExemptions(ctx context.Context, q sqlrows.Querier, table string) (e Exemptions, err error) {
	if exists, err := hasTable(ctx, q, "fence_exemptions"); !exists {
		return e, err
	}
	rows, err := sqlrows.Texts(ctx, q,
		"SELECT kind || ' ' || value FROM fence_exemptions WHERE name = ? ORDER BY rowid", table)
	for _, row := range rows {
		switch kind, value, _ := strings.Cut(row, " "); kind {
		case "column":
			e.Columns = append(e.Columns, value)
		case "maintainer":
			e.Maintainers = append(e.Maintainers, value)
		case "operation":
			e.Operations = append(e.Operations, value)
		case "insert":
			e.AllowInsert = true
		}
	}
	return e, err
}

// unusableColumns returns a query for the columns that an update trigger would compare but cannot: missing columns, and
// generated columns, whose new value is unreliable before the update.
func (g guarded) unusableColumns() string {
	columns := append(bind(g.resource, "NEW").columns, g.Columns...)
	return fmt.Sprintf(`SELECT column1 FROM (VALUES (%s))
  WHERE column1 COLLATE NOCASE NOT IN (SELECT name FROM pragma_table_xinfo(%s) WHERE hidden = 0)`,
		literals(columns, "), ("), literal(g.name))
}

func (g guarded) checkColumns(ctx context.Context, q sqlrows.Querier) error {
	if len(g.Columns) == 0 {
		return nil
	}
	names, err := sqlrows.Texts(ctx, q, g.unusableColumns())
	if len(names) > 0 {
		return hint.With(lease.BadRequest("columns", "column %q of %s is missing or generated", names[0], g.name),
			"use ordinary columns in --columns and --resource")
	}
	return err
}

// Maintenance is one entry of the maintenance log.
type Maintenance fence.MaintenanceRecord

func recentMaintenance(ctx context.Context, q sqlrows.Querier) (all []Maintenance, err error) {
	if exists, err := hasTable(ctx, q, "fence_maintenance_log"); !exists {
		return nil, err
	}
	return sqlrows.Collect(ctx, q, func(m *Maintenance) []any {
		return []any{&m.Role, (*sqlrows.RFC3339)(&m.At), &m.Reason}
	}, "SELECT role, at, reason FROM fence_maintenance_log ORDER BY id DESC LIMIT 20")
}
