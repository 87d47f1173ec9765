package mysql

import (
	"context"
	"fmt"
	"io"
	"strings"

	driver "github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/fence/internal/sqlprobe"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

const (
	last       = " WHERE resource = {r} ORDER BY n DESC LIMIT 1"
	insertNext = "INTO fence_verify.probe (resource, n, value) SELECT {r}, IFNULL(MAX(n), 0) + 1, {v} " +
		"FROM fence_verify.probe WHERE resource = {r}"
	insertLast = "INTO fence_verify.probe (resource, n, value) SELECT {r}, IFNULL(MAX(n), 1), {v} " +
		"FROM fence_verify.probe WHERE resource = {r}"
	updateLast = "UPDATE fence_verify.probe SET value = {v}" + last
)

// writePaths returns the different ways of writing a row, such as INSERT or REPLACE, that the conformance check tries
// against the guard. localInfile says whether the server allows LOAD DATA LOCAL.
func writePaths(localInfile bool) []sqlprobe.Path {
	paths := []sqlprobe.Path{
		sqlprobe.SQL("insert", "INSERT "+insertNext),
		sqlprobe.SQL("update", updateLast),
		sqlprobe.SQL("replace", "REPLACE "+insertLast),
		sqlprobe.SQL("insert on duplicate key update", "INSERT "+insertLast+" ON DUPLICATE KEY UPDATE value = {v}"),
		sqlprobe.SQL("insert ignore", "INSERT IGNORE "+insertNext),
		sqlprobe.SQL("update ignore", "UPDATE IGNORE fence_verify.probe SET value = {v}"+last),
		sqlprobe.SQL("delete and insert", "DELETE FROM fence_verify.probe WHERE resource = {r}", "INSERT "+insertNext),
		sqlprobe.SQL("delete ignore and insert", "DELETE IGNORE FROM fence_verify.probe WHERE resource = {r}",
			"INSERT "+insertNext),
		sqlprobe.SQL("update of several tables", `UPDATE fence_verify.probe p JOIN (SELECT resource, MAX(n) AS n
				FROM fence_verify.probe WHERE resource = {r} GROUP BY resource) l
			ON p.resource = l.resource AND p.n = l.n SET p.value = {v}`),
		sqlprobe.SQL("delete from several tables and insert", `DELETE fence_verify.probe
			FROM fence_verify.probe LEFT JOIN fence_verify.queue USING (resource)
			WHERE fence_verify.probe.resource = {r}`, "INSERT "+insertNext),
		sqlprobe.SQL("view", "UPDATE fence_verify.view SET value = {v}"+last),
		sqlprobe.SQL("procedure", "CALL fence_verify.save({r}, {v})"),
		sqlprobe.SQL("trigger of another table", "INSERT INTO fence_verify.queue (resource, value) VALUES ({r}, {v})"),
		sqlprobe.SQL("savepoint", "SAVEPOINT inside", updateLast, "RELEASE SAVEPOINT inside"),
		sqlprobe.SQL("lax settings", "SET SESSION sql_mode = '', foreign_key_checks = 0, unique_checks = 0", updateLast),
		{Name: "several statements at once", Write: updateInScript},
	}
	if localInfile {
		paths = append(paths, loadPath("load data", "", 1), loadPath("load data replace", "REPLACE", 0))
	}
	return paths
}

// updateInScript sends an UPDATE in the middle of a query with several statements. It always reports one written row,
// because the driver returns only the last statement's count.
func updateInScript(ctx context.Context, tx sqlprobe.Tx, resource, value string) (int64, error) {
	update := strings.NewReplacer("{r}", literal(resource), "{v}", literal(value)).Replace(updateLast)
	_, err := tx.(probeTx).ExecContext(ctx, "DO 1; "+update+"; DO 2")
	return 1, err
}

// loadPath returns a way of writing to the conformance check's table with LOAD DATA, from a file of one row. The new
// row's number (column n) is step more than the highest number among the resource's existing rows.
func loadPath(name, mode string, step int64) sqlprobe.Path {
	write := func(ctx context.Context, tx sqlprobe.Tx, resource, value string) (int64, error) {
		var n int64
		if err := tx.(probeTx).QueryRowContext(ctx,
			"SELECT IFNULL(MAX(n), 0) FROM fence_verify.probe WHERE resource = ?", resource).Scan(&n); err != nil {
			return 0, err
		}
		escape := strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`).Replace
		driver.RegisterReaderHandler("fence_verify", func() io.Reader {
			return strings.NewReader(fmt.Sprintf("%s\t%d\t%s\n", escape(resource), n+step, escape(value)))
		})
		defer driver.DeregisterReaderHandler("fence_verify")
		return sqlrows.Affected(tx.(probeTx).ExecContext(ctx, "LOAD DATA LOCAL INFILE 'Reader::fence_verify' "+mode+
			" INTO TABLE fence_verify.probe CHARACTER SET utf8mb4 (resource, n, value)"))
	}
	return sqlprobe.Path{Name: name, Write: write}
}
