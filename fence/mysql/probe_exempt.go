package mysql

import (
	"context"
	"database/sql"
	"slices"

	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/sqlprobe"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// exempt is the scratch table on which the conformance check tests the writes that are allowed without a token. The
// role in Maintainers is never granted anything, because the check runs as an administrator.
var exempt = guarded{
	table:    table{"fence_verify", "exempt"},
	resource: "resource",
	Columns:  []string{"value"}, AllowInsert: true, Maintainers: []string{"fence_verify"},
}

// ExemptTable implements [conform.Exempter].
func (p *Prober) ExemptTable(ctx context.Context) (*conform.ExemptTable, error) {
	tables, err := protected(ctx, p.db)
	if !slices.ContainsFunc(tables, func(g guarded) bool { return len(g.describe()) > 0 }) {
		return nil, explain(err)
	}
	if err := p.create(ctx); err != nil {
		return nil, err
	}
	err = run(ctx, p.conn, append([]string{"USE fence_verify", "DROP TABLE IF EXISTS exempt",
		`CREATE TABLE exempt (resource VARBINARY(512), n INT, value TEXT COLLATE utf8mb4_general_ci, note TEXT,
			PRIMARY KEY (resource, n)) ENGINE=InnoDB`,
		exempt.storeExemptions()}, exempt.maintainProcedure().all()...)...)
	if err == nil {
		err = guardScratch(ctx, p.conn, exempt)
	}
	if err != nil {
		return nil, explain(err)
	}
	var operations [][]string
	for _, g := range tables {
		operations = append(operations, g.Operations)
	}
	return sqlprobe.Exempt(&p.core, conform.ExemptTable{
		Name:             exempt.String(),
		Upsert:           "ON DUPLICATE KEY UPDATE value = VALUES(value)",
		BeginMaintenance: "CALL fence.maintenance({value})",
		CountMaintenance: "SELECT COUNT(DISTINCT id) FROM fence.maintenance_log WHERE reason = {value}",
		Operations:       operations,
		GuardOnly: func(ctx context.Context, operations []string) error {
			only := exempt
			only.Exemptions = Exemptions{Operations: operations}
			return guardScratch(ctx, p.conn, only)
		},
	}), nil
}

// dropExempt removes the guard from the scratch table fence_verify.exempt, and deletes the entries that the conformance
// check has added to the maintenance log.
func dropExempt(ctx context.Context, conn *sql.Conn) error {
	ids, err := sqlrows.Texts(ctx, conn, "SELECT id FROM fence.maintenance_log WHERE table_schema = ? AND reason = ?",
		exempt.schema, conform.ProbeResource)
	if err != nil {
		return ignore(err, errNoTable)
	}
	for _, id := range ids {
		if _, err := conn.ExecContext(ctx, "DELETE FROM fence.maintenance_log WHERE id = ?", id); err != nil {
			return err
		}
	}
	return exempt.unguard(ctx, conn)
}
