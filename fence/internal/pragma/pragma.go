// Package pragma decides whether fencesqlite.InTx may turn on the pragmas that SQLite's guard needs, or whether they
// could change what the application's own statements do.
package pragma

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// These pragmas can change what the application's own statements do.
const (
	ForeignKeys       = "foreign_keys"
	RecursiveTriggers = "recursive_triggers"
)

// All lists the pragmas that the guard needs and that can change what the application's statements do.
var All = []string{ForeignKeys, RecursiveTriggers}

var (
	errActions = errors.New("the guard needs PRAGMA foreign_keys = ON, which would make your foreign keys' ON DELETE " +
		"and ON UPDATE actions take effect. Test your application with it on a copy of the data, because REPLACE " +
		"and DROP TABLE can then delete rows of other tables. Then set it on every connection")
	errTriggers = errors.New("the guard needs PRAGMA recursive_triggers = ON, which can change what your triggers do. " +
		"Test your application with it on a copy of the data, because a trigger can then fire itself, and REPLACE " +
		"fires delete triggers. Then set it on every connection")
)

// Schema describes all databases of a connection, including the temporary one.
type Schema struct {
	actions       bool // a foreign key has CASCADE, SET NULL or SET DEFAULT
	triggers      bool // the application has a trigger of its own
	guardedTables bool
}

// Borrows reports whether fencesqlite.InTx should turn a pragma on for the length of one transaction. Call it only if
// [Schema.Refusal] allows the pragma.
//
// It is false only for recursive_triggers in a database where the application has triggers of its own. Otherwise that
// pragma is turned on even if no table is guarded yet, because a guard can be installed while the transaction waits for
// the write lock.
func (s Schema) Borrows(name string) bool { return name != RecursiveTriggers || !s.triggers }

// Refusal returns why only the application may turn a pragma on, or nil if a helper may.
func (s Schema) Refusal(name string) error {
	switch {
	case name == ForeignKeys && s.actions:
		return errActions
	case name == RecursiveTriggers && s.triggers && s.guardedTables:
		return errTriggers
	}
	return nil
}

// schemaQuery reports whether a database has foreign key actions, triggers of the application, and guarded tables.
// Format it with the database's quoted name, and pass the plain name as its parameter. The Python client has the same
// query.
//
// It ignores the temporary triggers of highwater fence trace and fence verify, which no pragma affects.
const schemaQuery = `
WITH triggers AS (
  SELECT tbl_name, name GLOB 'fence_*' AND (sql GLOB '*TF00[1-9] fence*' OR sql GLOB '*fence_claim*'
                                            OR sql GLOB '*fence_report*') AS ours
    FROM %[1]s.sqlite_master WHERE type = 'trigger'
     AND name NOT GLOB 'fence_trace_[0-9]*' AND tbl_name NOT GLOB 'highwater_verify*')
SELECT EXISTS (SELECT 1 FROM %[1]s.sqlite_master AS t WHERE type = 'table' AND instr(upper(sql), 'REFERENCES')
                  AND EXISTS (SELECT 1 FROM pragma_foreign_key_list(t.name, ?)
                               WHERE on_delete GLOB '[CS]*' OR on_update GLOB '[CS]*')),
       EXISTS (SELECT 1 FROM triggers WHERE NOT ours),
       EXISTS (SELECT 1 FROM triggers WHERE ours AND tbl_name NOT GLOB 'fence_*')`

// Read finds out whether any database of a connection has foreign key actions, triggers of the application, or guarded
// tables.
func Read(ctx context.Context, q sqlrows.Querier) (s Schema, err error) {
	names, err := sqlrows.Texts(ctx, q, "SELECT name FROM pragma_database_list")
	if err != nil {
		return s, err
	}
	for _, name := range names {
		var actions, triggers, guarded bool
		query := fmt.Sprintf(schemaQuery, `"`+strings.ReplaceAll(name, `"`, `""`)+`"`)
		if err := q.QueryRowContext(ctx, query, name).Scan(&actions, &triggers, &guarded); err != nil {
			return s, err
		}
		s = Schema{s.actions || actions, s.triggers || triggers, s.guardedTables || guarded}
	}
	return s, nil
}
