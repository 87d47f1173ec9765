package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/lease"
)

// table is a table's name. An empty schema stands for the connection's database.
type table struct{ schema, name string }

func parseTable(text string) (t table, err error) {
	var parts []string
	for rest := text; ; {
		part := rest
		if strings.HasPrefix(rest, "`") {
			n := quoted(rest)
			if n < 0 {
				return t, lease.BadRequest("table", "%s is not closed", text)
			}
			part, rest = strings.ReplaceAll(rest[1:n-1], "``", "`"), rest[n:]
		} else {
			part, _, _ = strings.Cut(rest, ".")
			rest = rest[len(part):]
		}
		parts = append(parts, part)
		if rest == "" {
			break
		}
		if rest[0] != '.' || len(parts) == 2 {
			return t, lease.BadRequest("table", "must be a table's name, like invoices or billing.invoices")
		}
		rest = rest[1:]
	}
	if slices.Contains(parts, "") {
		return t, lease.BadRequest("table", "must be a table's name, like invoices or billing.invoices")
	}
	if len(parts) == 2 {
		t.schema = parts[0]
	}
	t.name = parts[len(parts)-1]
	return t, nil
}

// qualify returns the quoted name of an object in the table's database.
func (t table) qualify(name string) string {
	if t.schema == "" {
		return quote(name)
	}
	return quote(t.schema) + "." + quote(name)
}

// schemaSQL is an expression for the name of the table's database.
func (t table) schemaSQL() string {
	if t.schema == "" {
		return "DATABASE()"
	}
	return literal(t.schema)
}

// entrySQL is the WHERE clause that finds t's row in one of the guard's own tables, such as fence.protected.
func (t table) entrySQL() string {
	return fmt.Sprintf(" WHERE table_schema = %s AND table_name = %s", t.schemaSQL(), literal(t.name))
}

func (t table) String() string { return t.schema + "." + t.name }

// notAView is an index hint that follows a table's name in FROM. A view takes no index hint, so the query fails (1176)
// if a view has replaced the table. The functions that such a view calls would otherwise run with the administrator's
// privileges.
const notAView = " USE INDEX ()"

// grantToOwner returns the statement that gives the guard's account its privileges on the table.
func (t table) grantToOwner() string {
	return "GRANT SELECT, TRIGGER ON " + t.qualify(t.name) + " TO 'fence_owner'@'localhost'"
}

// find parses a table's name, adds the default database, and applies lower_case_table_names.
func find(ctx context.Context, conn *sql.Conn, text string) (table, error) {
	t, err := parseTable(text)
	if err != nil {
		return t, err
	}
	var current sql.NullString
	var lower bool
	if err := conn.QueryRowContext(ctx,
		"SELECT DATABASE(), @@lower_case_table_names = 1").Scan(&current, &lower); err != nil {
		return t, err
	}
	if t.schema == "" {
		t.schema = current.String
	}
	if t.schema == "" {
		return t, lease.BadRequest("table", "must include its database, as in billing.%s", t.name)
	}
	if lower {
		t = table{strings.ToLower(t.schema), strings.ToLower(t.name)}
	}
	return t, nil
}

// unfit returns why a table cannot be guarded, or "".
func unfit(ctx context.Context, q sqlrows.Querier, g guarded) (string, error) {
	var why sql.NullString
	err := q.QueryRowContext(ctx, g.unfitQuery(literal(g.schema))).Scan(&why)
	return why.String, err
}

// unfitServerCases are the WHEN clauses that detect a server on which no guard can work. sql/unfit.sql uses them for a
// table, and the installation of a cooperative guard uses them alone.
const unfitServerCases = `/*!80000 WHEN 4 > (SELECT COUNT(*) FROM performance_schema.setup_consumers WHERE ENABLED = 'YES'
                AND NAME IN ('global_instrumentation', 'thread_instrumentation', 'events_transactions_current'))
           + (SELECT COUNT(*) FROM performance_schema.setup_instruments WHERE ENABLED = 'YES' AND NAME = 'transaction')
      THEN 'performance_schema must record transactions (events_transactions_current)' */`

const unfitServerQuery = "SELECT CASE WHEN FALSE THEN NULL " + unfitServerCases + " END"

// unfitServer returns why no token can be presented on the server, or "".
func unfitServer(ctx context.Context, q sqlrows.Querier) (string, error) {
	var why sql.NullString
	err := q.QueryRowContext(ctx, unfitServerQuery).Scan(&why)
	return why.String, err
}

// unfitQuery returns the query of sql/unfit.sql for this table, which selects the reason why the table cannot be
// guarded. schema is an SQL expression.
func (g guarded) unfitQuery(schema string) string {
	return strings.NewReplacer("p_schema", schema, "p_table", literal(g.name),
		"p_columns", literal(g.guardedColumns())).Replace(unfitFor(g.Operations))
}

// unfitFor returns the query of sql/unfit.sql with its placeholders filled in for the given guarded operations. The
// query allows a foreign key's action if what it does to a row needs no token.
func unfitFor(operations []string) string {
	const inert = "'RESTRICT', 'NO ACTION'"
	onUpdate, onDelete, deletes := inert, inert, "DELETE_RULE = 'CASCADE'"
	if !sqlguard.Guards(operations, sqlguard.Update) {
		onUpdate, onDelete = onUpdate+", 'CASCADE', 'SET NULL'", onDelete+", 'SET NULL'"
	}
	if !sqlguard.Guards(operations, sqlguard.Delete) {
		onDelete, deletes = onDelete+", 'CASCADE'", "FALSE"
	}
	query := strings.TrimSpace(unfitSQL[strings.Index(unfitSQL, "SELECT"):])
	return strings.NewReplacer("{harmless_on_update}", onUpdate, "{harmless_on_delete}", onDelete,
		"{deletes_guarded_rows}", deletes, "{server}", unfitServerCases).Replace(query)
}

// sessionDependentColumn describes a column that the resource expression reads, and whose text depends on session
// settings. It returns "" if there is none. Such a column would give one row several resource names.
func sessionDependentColumn(ctx context.Context, q sqlrows.Querier, t table, resource string) (string, error) {
	_, reads, err := bind(resource, "NEW")
	if err != nil {
		return "", err
	}
	for _, c := range []struct{ which, kind, take string }{
		{"DATA_TYPE = 'timestamp'", "TIMESTAMP", "depends on time_zone; use a DATETIME"},
		{"DATA_TYPE = 'time'", "TIME", "depends on the current date when converted"},
		{"EXTRA LIKE '%VIRTUAL%'", "VIRTUAL", "depends on session settings; use a STORED column"},
	} {
		columns, err := sqlrows.Texts(ctx, q, "SELECT COLUMN_NAME FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? "+
			"AND TABLE_NAME = ? AND "+c.which, t.schema, t.name)
		if err != nil {
			return "", err
		}
		for _, name := range columns {
			if slices.ContainsFunc(reads, func(read string) bool { return strings.EqualFold(read, name) }) {
				return "the " + c.kind + " " + name + ", which " + c.take, nil
			}
		}
	}
	return "", nil
}
