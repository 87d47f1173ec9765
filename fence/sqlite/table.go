package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/lease"
)

// findTable returns a table's name as stored and its key columns, or an error if it cannot be guarded.
func findTable(ctx context.Context, tx *sql.Tx, name string) (string, []string, error) {
	refuse := func(why string) (string, []string, error) {
		return "", nil, lease.BadRequest("table", "%s cannot be guarded: %s", name, why)
	}
	var kind string
	var withoutRowid bool
	err := tx.QueryRowContext(ctx, "SELECT name, type, wr FROM pragma_table_list WHERE schema = 'main' "+
		"AND name = ? COLLATE NOCASE", name).Scan(&name, &kind, &withoutRowid)
	switch {
	case errors.Is(err, sql.ErrNoRows):
		return refuse("there is no such table")
	case err != nil:
		return "", nil, err
	case kind != "table":
		return refuse("it is a " + kind + " and not an ordinary table")
	}
	columns, err := sqlrows.Texts(ctx, tx,
		"SELECT name FROM pragma_table_xinfo(?) WHERE name = '"+rowid+"' COLLATE NOCASE", name)
	if err != nil {
		return "", nil, err
	}
	if len(columns) > 0 {
		return refuse("it has a column " + rowid)
	}
	unsafe, err := unsafeTriggers(ctx, tx, name)
	if err != nil {
		return "", nil, err
	}
	if i := slices.IndexFunc(unsafe, func(s unsafeTrigger) bool { return s.effect == fence.Broken }); i >= 0 {
		return refuse("the trigger " + unsafe[i].name + " " + unsafe[i].why)
	}
	if !withoutRowid {
		return name, []string{rowid}, nil
	}
	key, err := sqlrows.Texts(ctx, tx, "SELECT name FROM pragma_table_info(?) WHERE pk > 0 ORDER BY pk", name)
	return name, key, err
}

var (
	ignores = regexp.MustCompile(`(?is)\braise\b.*?\bignore\b`)
	fails   = regexp.MustCompile(`(?is)\braise\b[^;]*?\bfail\b|\bor\s+fail\b`)
	before  = regexp.MustCompile(`(?is)^\s*create\s+trigger\s+(?:"(?:[^"]|"")*"|'(?:[^']|'')*'|\[[^\]]*\]|` +
		"`(?:[^`]|``)*`" + `|\S+)\s+before\b`)
)

// unsafeTrigger is a trigger that can stop a statement after a change and before the guard's check of it.
type unsafeTrigger struct {
	name, why string
	effect    fence.Effect
}

// unsafeTriggers finds the application's triggers that can stop a statement after it has changed a row, but before the
// guard has checked that row. It judges them by their text, and reports a trigger when in doubt. There are three kinds:
//
//   - an AFTER trigger with RAISE(IGNORE);
//   - any trigger with FAIL, on this table or on a table to which its changes cascade;
//   - an AFTER trigger that is newer than the guard's. It fires first, and if it violates a constraint in a statement
//     with OR FAIL, the unchecked change stays.
func unsafeTriggers(ctx context.Context, q sqlrows.Querier, table string) (all []unsafeTrigger, err error) {
	type trigger struct {
		name, text  string
		here, newer bool
	}
	fields := func(t *trigger) []any { return []any{&t.name, &t.text, &t.here, &t.newer} }
	triggers, err := sqlrows.Collect(ctx, q, fields, `WITH RECURSIVE below (name) AS (SELECT ?1 UNION
			SELECT t.name FROM below JOIN sqlite_schema t ON t.type = 'table'
			JOIN pragma_foreign_key_list(t.name) k ON k."table" = below.name COLLATE NOCASE)
		SELECT name, sql, tbl_name = ?1 COLLATE NOCASE,
			coalesce(rowid > (SELECT min(rowid) FROM sqlite_schema WHERE type = 'trigger'
			AND name IN ('fence_' || ?1 || '_inserted', 'fence_' || ?1 || '_updated')), 0)
		FROM sqlite_schema WHERE type = 'trigger' AND tbl_name COLLATE NOCASE IN (SELECT name FROM below)
			ORDER BY name`, table)
	for _, t := range triggers {
		name, text, here := t.name, t.text, t.here && !before.MatchString(t.text)
		switch {
		case isGuardName(name) && strings.Contains(text, "fence_claim"):
		case here && ignores.MatchString(text):
			all = append(all, unsafeTrigger{name, "has RAISE(IGNORE), which skips the guard's triggers", fence.Broken})
		case fails.MatchString(text):
			all = append(all, unsafeTrigger{name, "has FAIL, which keeps unchecked changes; use ABORT", fence.Broken})
		case here && t.newer:
			all = append(all, unsafeTrigger{name,
				"is newer than the guard, so OR FAIL can keep an unchecked row; reinstall", fence.Note})
		}
	}
	return all, err
}
