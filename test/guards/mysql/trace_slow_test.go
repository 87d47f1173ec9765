//go:build slow

package mysql_test

import (
	"os"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/mytest"
)

func TestTraceLeavesTheJobsResultsAlone(t *testing.T) {
	t.Parallel()
	d := emptyOn(t, mytest.Start(t))
	d.exec(`CREATE TABLE orders (id INT AUTO_INCREMENT PRIMARY KEY, n INT) AUTO_INCREMENT = 700;
		CREATE TABLE parts (n INT) PARTITION BY HASH (n) PARTITIONS 2; CREATE TABLE old (n INT) ENGINE=MyISAM`)
	d.install(mysql.InstallOptions{Cooperative: true, Writers: []string{d.app + "@localhost"}})
	// These are the privileges that the manual lists.
	d.account("tracer", "SELECT, INSERT, CREATE, DROP, TRIGGER")
	d.exec("GRANT SELECT, EXECUTE ON fence.* TO tracer@localhost; GRANT PROCESS ON *.* TO tracer@localhost; " +
		"GRANT SELECT ON performance_schema.* TO tracer@localhost; SET GLOBAL log_bin_trust_function_creators = 1")
	trace, app := guardtest.StartTrace(t, strings.Replace(d.target(), "root@", "tracer@", 1), "--ignore=old"), d.as(d.app)
	app.ok("SET autocommit = 0")
	for i, before := range []string{d.enter(42, "Ä") + "DO 0", "DO 0", "COMMIT"} {
		app.ok(before)
		result, err := app.conn.ExecContext(t.Context(), "INSERT INTO orders (n) VALUES (1), (2)")
		testkit.Must(t, err)
		id, _ := result.LastInsertId()
		rows, _ := result.RowsAffected()
		var last, warnings int64
		testkit.Must(t, app.conn.QueryRowContext(t.Context(), "SELECT LAST_INSERT_ID(), @@warning_count").Scan(&last, &warnings))
		if want := int64(700 + 2*i); id != want || last != want || rows != 2 || warnings != 0 {
			t.Errorf("after %s, an insert had the IDs %d and %d, %d rows and %d warnings; want %d, 2 rows and no warning",
				before, id, last, rows, warnings, want)
		}
	}
	app.ok("COMMIT")
	d.exec(begin + d.enter(42, "A") + "ALTER TABLE parts TRUNCATE PARTITION p1; INSERT INTO parts VALUES (1); COMMIT; " +
		"LOCK TABLES orders WRITE; DELETE FROM orders; UNLOCK TABLES")
	trace.Stop(1, "orders insert 4/2, orders delete 0/6, parts truncate 0/1, parts insert 0/1")

	trace = guardtest.StartTrace(t, d.target(), "--ignore=old")
	app.ok(d.enter(42, "A") + "SAVEPOINT s; INSERT INTO parts VALUES (1); ROLLBACK TO s; INSERT INTO parts VALUES (1); COMMIT")
	app.ok("SAVEPOINT s; " + d.enter(42, "A") + "ROLLBACK TO s; INSERT INTO orders (n) VALUES (1), (2); COMMIT")
	trace.Stop(1, "orders insert 0/2, parts insert 1/0")

	guardtest.StartTrace(t, d.target(), "--", "true").Want(75, "", "old could not be watched")

	trace = guardtest.StartTrace(t, d.target())
	trace.Signal(t, os.Kill)
	trace.Wait(t)
	testkit.Must(t, mysql.UninstallCooperative(t.Context(), d.root, true))
	app.ok("INSERT INTO orders (n) VALUES (1); COMMIT")
	guardtest.StartTrace(t, d.target(), "--", "true").Want(1, "", "has no guard")
	d.want(d.contract().TraceObjects, "0")
}
