package mysql

import (
	"cmp"
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// Exemptions are the writes to a guarded table that need no token.
type Exemptions fence.Exemptions

func (e Exemptions) describe() []string { return sqlguard.Describe(fence.Exemptions(e), "") }

// guardedColumns returns the columns whose update needs a token, quoted and separated by commas: those of --columns,
// and those that the resource expression reads. It returns "" without --columns, when all columns are guarded.
func (g guarded) guardedColumns() string {
	if len(g.Columns) == 0 {
		return ""
	}
	// Ignore the error for an invalid expression. The same installation also calls [guarded.triggers], which returns
	// that error.
	_, columns, _ := bind(g.resource, "NEW")
	columns = append(columns, g.Columns...)
	for i, c := range columns {
		columns[i] = quote(c)
	}
	return strings.Join(columns, ", ")
}

// selectColumns returns a query that fails if a guarded column is missing.
func (g guarded) selectColumns() string {
	return "SELECT " + cmp.Or(g.guardedColumns(), "1") + " FROM " + g.qualify(g.name) + notAView + " LIMIT 0"
}

// maintainedBy returns the name of the stored procedure that represents e.Maintainers, the roles that may write without
// tokens for maintenance. It returns "" if there are none. The guard treats an account as a maintainer if it has
// EXECUTE on that procedure. The name is a hash of the maintainers alone. It cannot include the table's database, which
// is unknown when Plan generates a script.
func (e Exemptions) maintainedBy() string {
	if len(e.Maintainers) == 0 {
		return ""
	}
	sum := sha256.Sum256([]byte(strings.Join(e.Maintainers, "\x00")))
	return fmt.Sprintf("maintain_%x", sum[:16])
}

// maintainProcedure returns the statement that creates the procedure through which e.Maintainers begin to write without
// tokens. The procedure has no effect until a table's entry in fence.exemptions names it.
func (e Exemptions) maintainProcedure() statement {
	return parseStatement(fmt.Sprintf(`CREATE DEFINER=%s PROCEDURE fence.%s(p_reason TEXT CHARACTER SET utf8mb4)
  MODIFIES SQL DATA SQL SECURITY DEFINER
BEGIN
  CALL fence.begin_maintenance('%[2]s', p_reason);
END`, account(owner), e.maintainedBy()))
}

// dropUnusedMaintainers drops the procedures fence.maintain_* that no table's entry in fence.exemptions refers to.
// EXECUTE on such a procedure lets an account write without tokens for maintenance, and dropping it revokes that grant.
func dropUnusedMaintainers(ctx context.Context, conn *sql.Conn) error {
	names, err := sqlrows.Texts(ctx, conn, `SELECT ROUTINE_NAME FROM information_schema.ROUTINES
		WHERE ROUTINE_SCHEMA = 'fence' AND LEFT(ROUTINE_NAME, 9) = 'maintain_'
		  AND HEX(ROUTINE_NAME) NOT IN (SELECT HEX(maintained_by) FROM fence.exemptions)`)
	if err != nil {
		return ignore(err, errNoTable)
	}
	return dropProcedures(ctx, conn, names)
}

// storeExemptions returns the SQL that records the exemptions of a table in the current database.
func (g guarded) storeExemptions() string {
	text, _ := json.Marshal(g.Exemptions) // cannot fail: the value has only strings and a bool
	listed := "''"
	for _, column := range g.Columns {
		listed += ", HEX(LOWER(" + literal(column) + "))"
	}
	return fmt.Sprintf(`REPLACE INTO fence.exemptions SELECT DATABASE(), %s, %s, '%s',
  GROUP_CONCAT(IF(HEX(LOWER(COLUMN_NAME)) IN (%s), '*', ''), HEX(LOWER(COLUMN_NAME)) ORDER BY ORDINAL_POSITION)
  FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = %[1]s`,
		literal(g.name), literal(string(text)), g.maintainedBy(), listed)
}

// movedColumn returns a column of --columns whose name may now belong to another column, as after a rename, or "".
func (g guarded) movedColumn(ctx context.Context, conn *sql.Conn) (name string, err error) {
	if len(g.Columns) == 0 {
		return "", nil
	}
	if err = run(ctx, conn, "CALL fence.find_moved("+literal(g.schema)+", "+literal(g.name)+")"); err == nil {
		err = conn.QueryRowContext(ctx, "SELECT IFNULL(@fence_moved, '')").Scan(&name)
	}
	return name, err
}

func (g *guarded) loadExemptions(ctx context.Context, q sqlrows.Querier) error {
	rows, err := sqlrows.Texts(ctx, q, "SELECT exemptions FROM fence.exemptions WHERE table_schema = ? AND table_name = ?",
		g.schema, g.name)
	if len(rows) == 0 {
		return ignore(err, errNoTable) // version 1 of the guard has no table fence.exemptions
	}
	return json.Unmarshal([]byte(rows[0]), &g.Exemptions)
}

// Maintenance is one entry of the maintenance log. Role is the user and the host that it connected from.
type Maintenance fence.MaintenanceRecord

func recentMaintenance(ctx context.Context, q sqlrows.Querier) (all []Maintenance, err error) {
	all, err = sqlrows.Collect(ctx, q, func(m *Maintenance) []any {
		return []any{&m.Role, (*sqlrows.UnixMicro)(&m.At), &m.Reason}
	}, `SELECT role, CAST(UNIX_TIMESTAMP(MIN(at)) * 1000000 AS SIGNED), reason
		FROM fence.maintenance_log GROUP BY id, role, reason ORDER BY 2 DESC LIMIT 20`)
	return all, ignore(err, errNoTable) // version 1 of the guard has no maintenance log
}
