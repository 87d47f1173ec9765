package postgres

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// rowsOf runs a query over a guarded table and returns its single text column. In the query, %[1]s is the table and
// %[2]s a row's resource name.
//
// Planning a query evaluates the table owner's index expressions with the caller's permissions. The query therefore
// runs as that owner, in a SECURITY DEFINER function on a throwaway connection. It fails if a partition has a
// different owner.
func rowsOf(ctx context.Context, config *pgx.ConnConfig, table, query string, within time.Duration) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	conn, err := Connect(ctx, config)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	tx, err := conn.BeginTx(ctx, readCommitted)
	if err != nil {
		return nil, err
	}
	defer func() {
		tx.Rollback(ctx)
		// Reset the session, because a pooler may give it to another client.
		conn.PgConn().Exec(ctx, "discard all").ReadAll()
	}()
	if _, err := tx.Exec(ctx, builtinSearchPath); err != nil {
		return nil, err
	}
	var resource, owner string
	var settings []string
	err = tx.QueryRow(ctx, `
		select substring(f.prosrc from 'fence_is := (.*?);[[:space:]]+IF '), c.relowner::regrole::text, f.proconfig
		from fence.protected p join pg_class c on c.oid = p.rel join pg_proc f on f.oid = to_regprocedure(p.fn || '()')
		where fence._name(p.rel) = $1 and not exists (
			select from fence.protected q join pg_class d on d.oid = q.rel
			where q.root = p.root and d.relowner <> c.relowner)`, table).Scan(&resource, &owner, &settings)
	if err != nil {
		return nil, err
	}
	for _, setting := range settings { // evaluate the expression with the same settings as the trigger function
		name, value, _ := strings.Cut(setting, "=")
		if _, err := tx.Exec(ctx, "select set_config($1, $2, true)", name, value); err != nil {
			return nil, err
		}
	}
	script := "create function pg_temp.fence_rows() returns setof text language sql security definer " +
		"set search_path = pg_catalog, pg_temp as " + literal(fmt.Sprintf(query, table, resource)) +
		"; alter function pg_temp.fence_rows() owner to " + owner
	if _, err := tx.Conn().PgConn().Exec(ctx, script).ReadAll(); err != nil {
		return nil, err
	}
	result, err := tx.Query(ctx, "select pg_temp.fence_rows()", pgx.QueryExecModeExec)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(result, pgx.RowTo[string])
}
