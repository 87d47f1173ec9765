package postgres

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/sqlprobe"
)

// ExemptTable implements [conform.Exempter].
func (p *Prober) ExemptTable(ctx context.Context) (*conform.ExemptTable, error) {
	var tables []Table
	err := p.read(ctx, func(tx pgx.Tx) (err error) {
		tables, err = collect[Table](ctx, tx, tablesSQL)
		return err
	})
	if err != nil || !slices.ContainsFunc(tables, func(t Table) bool { return t.exemptions() != nil }) {
		return nil, err
	}
	if err := p.create(ctx); err != nil {
		return nil, err
	}
	err = run(ctx, p.conn, builtinSearchPath+`;
		select fence.protect('fence_verify.exempt', 'resource',
			columns => '{value}', allow_insert => true, maintainers => array[current_user::text])`)
	if err != nil {
		return nil, err
	}
	var operations [][]string
	for _, t := range tables {
		operations = append(operations, t.Operations)
	}
	return sqlprobe.Exempt(&p.core, conform.ExemptTable{
		Name:             "fence_verify.exempt",
		Upsert:           "ON CONFLICT (resource, n) DO UPDATE SET value = excluded.value",
		BeginMaintenance: "SELECT fence.maintenance({value})",
		CountMaintenance: "SELECT count(*) FROM fence.maintenance_log WHERE reason = {value}",
		Operations:       operations,
		GuardOnly: func(ctx context.Context, operations []string) error {
			return run(ctx, p.conn,
				builtinSearchPath+"; select fence.protect('fence_verify.exempt', 'resource', operations => "+array(operations)+")")
		},
	}), nil
}
