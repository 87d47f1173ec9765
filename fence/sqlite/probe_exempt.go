package sqlite

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/sqlprobe"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// ExemptTable implements [conform.Exempter]. Maintenance is checked only if a guarded table has maintainers.
func (p *Prober) ExemptTable(ctx context.Context) (*conform.ExemptTable, error) {
	if exists, err := hasTable(ctx, p.db, "fence_exemptions"); !exists {
		return nil, err
	}
	if err := p.create(ctx); err != nil {
		return nil, err
	}
	kinds, err := sqlrows.Texts(ctx, p.db, "SELECT DISTINCT kind FROM fence_exemptions")
	if err != nil || len(kinds) == 0 {
		return nil, err
	}
	g := guarded{name: "highwater_verify_exempt", resource: "resource", key: []string{rowid},
		Columns: []string{"value"}, AllowInsert: true}
	table := sqlprobe.Exempt(&p.core, conform.ExemptTable{
		Name:   g.name,
		Upsert: "ON CONFLICT (resource, n) DO UPDATE SET value = excluded.value",
		GuardOnly: func(ctx context.Context, operations []string) error {
			only := g
			only.Exemptions = Exemptions{Operations: operations}
			return write(ctx, p.db, func(tx *sql.Tx) error {
				_, err := tx.ExecContext(ctx, only.store(only.name)+only.plan())
				return err
			})
		},
	})
	lists, err := sqlrows.Texts(ctx, p.db,
		"SELECT group_concat(value) FROM fence_exemptions WHERE kind = 'operation' GROUP BY name")
	if err != nil {
		return nil, err
	}
	for _, list := range lists {
		table.Operations = append(table.Operations, strings.Split(list, ","))
	}
	if slices.Contains(kinds, "maintainer") {
		g.Maintainers = []string{"highwater_verify"}
		table.BeginMaintenance = "INSERT INTO fence_maintenance (role, reason) VALUES ('highwater_verify', {value})"
		table.EndMaintenance = "DELETE FROM fence_maintenance"
		table.CountMaintenance = "SELECT count(*) FROM fence_maintenance_log WHERE reason = {value}"
	}
	return table, write(ctx, p.db, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `DROP TABLE IF EXISTS highwater_verify_exempt;
			CREATE TABLE highwater_verify_exempt (resource TEXT, n INTEGER, value TEXT COLLATE NOCASE, note TEXT,
				PRIMARY KEY (resource, n));`+g.store(g.name)+g.plan())
		return err
	})
}
