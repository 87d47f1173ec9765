package postgres

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence/internal/sqlprobe"
)

const (
	lastRow    = "select max(n) as n from fence_verify.probe where resource = {r}"
	insertNext = "insert into fence_verify.probe values ({r}, coalesce((" + lastRow + "), 0) + 1, {v})"
	updateLast = "update fence_verify.probe set value = {v} where resource = {r} and n = (" + lastRow + ")"
)

// writePaths returns the kinds of write that the conformance check tries. They depend on the server's version, such as
// 150018, and on whether the role is a superuser.
func writePaths(server int, superuser bool) []sqlprobe.Path {
	paths := []sqlprobe.Path{
		sqlprobe.SQL("insert", insertNext),
		sqlprobe.SQL("update", updateLast),
		sqlprobe.SQL("insert on conflict", `insert into fence_verify.probe values ({r}, (`+lastRow+`), {v})
			on conflict (resource, n) do update set value = excluded.value`),
	}
	if server >= 150000 {
		paths = append(paths, sqlprobe.SQL("merge", `merge into fence_verify.probe p using (`+lastRow+`) last
			on p.resource = {r} and p.n = last.n when matched then update set value = {v}`))
	}
	paths = append(paths,
		sqlprobe.SQL("delete and insert", "delete from fence_verify.probe where resource = {r}", insertNext),
		sqlprobe.Path{Name: "copy", Write: copyRow},
		sqlprobe.SQL("writable CTE", "with w as ("+updateLast+" returning 1) select from w"),
		sqlprobe.SQL("view", "update fence_verify.view set value = {v} where resource = {r}"),
		sqlprobe.SQL("function", "select fence_verify.save({r}, {v})"),
		sqlprobe.SQL("DO block", // a DO block takes no parameters, so pass the values through settings
			"select set_config('fence_verify.resource', {r}, true), set_config('fence_verify.value', {v}, true)",
			`do $$ begin
				perform fence_verify.save(current_setting('fence_verify.resource'), current_setting('fence_verify.value'));
			end $$`),
		sqlprobe.Path{Name: "prepared statement", Write: updatePrepared},
		sqlprobe.Path{Name: "several statements at once", Write: updateInScript},
		sqlprobe.SQL("savepoint", "savepoint inside", updateLast, "release inside"))
	if superuser {
		paths = append(paths, sqlprobe.SQL("session_replication_role = replica",
			"set local session_replication_role = replica", updateLast))
	}
	return paths
}

var numbered = strings.NewReplacer("{r}", "$1", "{v}", "$2").Replace

func copyRow(ctx context.Context, tx sqlprobe.Tx, resource, value string) (int64, error) {
	var last int64
	if err := tx.(probeTx).QueryRow(ctx, numbered(lastRow), resource).Scan(&last); err != nil {
		return 0, err
	}
	return tx.(probeTx).CopyFrom(ctx, pgx.Identifier{"fence_verify", "probe"}, []string{"resource", "n", "value"},
		pgx.CopyFromRows([][]any{{resource, last + 1, value}}))
}

func updatePrepared(ctx context.Context, tx sqlprobe.Tx, resource, value string) (int64, error) {
	conn := tx.(probeTx)
	if _, err := conn.Prepare(ctx, "fence_verify", numbered(updateLast)); err != nil {
		return 0, err
	}
	// Deallocate the statement explicitly. Behind a pooler, the server's session outlives conn and would keep it.
	defer conn.Deallocate(ctx, "fence_verify")
	tag, err := conn.Exec(ctx, "fence_verify", resource, value)
	return tag.RowsAffected(), err
}

func updateInScript(ctx context.Context, tx sqlprobe.Tx, resource, value string) (int64, error) {
	update := strings.NewReplacer("{r}", literal(resource), "{v}", literal(value)).Replace(updateLast)
	results, err := tx.(probeTx).PgConn().Exec(ctx, "select 1; "+update).ReadAll()
	if err != nil {
		return 0, err
	}
	return results[1].CommandTag.RowsAffected(), nil
}
