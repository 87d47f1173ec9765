package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
)

// isCooperativeSQL tests for a cooperative guard. It needs no privilege; see cooperative.sql.
const isCooperativeSQL = `select exists (select from pg_views where schemaname = 'fence' and viewname = 'cooperative')`

// notWritersSQL lists the login roles that can write to a table, but cannot present tokens.
const notWritersSQL = `
	select array(select r.rolname::text from pg_roles r
	              where r.rolcanlogin and not has_function_privilege(r.oid, 'fence.enter(text,bigint,text)', 'EXECUTE')
	                and exists (select from pg_class c where c.relkind in ('r', 'p') and c.relpersistence <> 't'
	                               and has_table_privilege(r.oid, c.oid, 'INSERT, UPDATE, DELETE')) order by 1)`

func (o InstallOptions) cooperativeSQL() string {
	evict := "NULL"
	if o.Evict || o.NoEvict {
		evict = fmt.Sprint(o.Evict)
	}
	return fmt.Sprintf("SELECT fence._install_cooperative(%s, %s)", array(o.Writers), evict)
}

// readCooperative sets r.Cooperative and adds the findings about a cooperative guard. It returns the strongest
// enforcement level that the database can have, which other findings can still lower.
func (r *Inspection) readCooperative(ctx context.Context, tx pgx.Tx) (fence.Level, error) {
	if err := tx.QueryRow(ctx, isCooperativeSQL).Scan(&r.Cooperative); err != nil || !r.Cooperative {
		return fence.LevelEnforced, err
	}
	note, level := sqlguard.Cooperative(len(r.Tables) > 0, fence.LevelEnforced)
	var roles []string
	err := tx.QueryRow(ctx, notWritersSQL).Scan(&roles)
	r.Findings = append(append(r.Findings, note), sqlguard.NotWriters(roles)...)
	return level, err
}
