package mysql_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
)

func TestExemptInsertAndFirstClaimWaitForEachOther(t *testing.T) {
	d := newShop(t)
	line := func(id string) string { return "INSERT INTO invoice_lines (invoice_id) VALUES (" + id + "); " }
	for i, level := range levels {
		inserter, holder, other := d.as(d.app).at(level), d.as(d.app).at(level), d.as(d.app).at(level)
		id := func(n int) string { return fmt.Sprint(10*i + n) }

		// The insert comes first. It delays the claim of its own resource, and no other.
		inserter.ok(begin + line(id(1)))
		other.ok(begin + line(id(2)) + d.enter(1, id(2)) + "COMMIT")
		done := holder.waits(begin + d.enter(1, id(1)) + "COMMIT")
		inserter.ok(line(id(1)) + "COMMIT")
		end(t, level, done, "", "<nil>")

		// The claim comes first.
		holder.ok(begin + d.enter(1, id(3)))
		done = inserter.waits(line(id(3)))
		holder.ok("COMMIT")
		end(t, level, done, "TF002", "")

		// The claim is newer than the inserter's snapshot.
		inserter.ok(begin + "SELECT * FROM customers")
		holder.ok(begin + d.enter(1, id(4)) + "COMMIT")
		end(t, level, inserter.start(line(id(4))), "TF002", "")
		inserter.ok("ROLLBACK")

		// The transactions of one holder still insert concurrently.
		holder.ok(begin + d.enter(1, id(4)))
		other.ok(begin + d.enter(1, id(4)) + line(id(4)))
		holder.ok(line(id(4)) + "COMMIT")
		other.ok("COMMIT")

		inserter.ok("XA START 'x'; " + line(id(5)) + "XA END 'x'; XA PREPARE 'x'")
		done = holder.waits(begin + d.enter(1, id(5)) + "COMMIT")
		inserter.ok("XA COMMIT 'x'")
		end(t, level, done, "", "<nil>")
	}
}

func TestExemptColumnsAreComparedByValue(t *testing.T) {
	d := unguarded(t)
	d.exec("CREATE TABLE t (id INT PRIMARY KEY, f FLOAT, j JSON, b BLOB, p POINT, `o``dd'` ENUM('a', 'b'), note INT);" +
		"INSERT INTO t VALUES (1, 1234567, '[1]', x'ff', POINT(1, 1), 'a', 0)")
	o := d.options("t", "id")
	o.Columns = []string{"f", "j", "b", "p", "o`dd'"}
	d.install(o)
	defer d.uninstallTable("t")
	d.wantLevel(fence.LevelEnforced)
	s := d.as(d.app)
	s.ok("UPDATE t SET f = 1234567, j = '[1]', b = x'ff', p = POINT(1, 1), note = 1")
	for _, set := range []string{"f = 1234568", "j = '[2]'", "b = x'fe'", "p = POINT(1, 2)", "`o``dd'` = 'b'"} {
		s.fails("TF002", "", "UPDATE t SET "+set)
	}

	d.exec("CREATE TRIGGER later BEFORE UPDATE ON t FOR EACH ROW SET NEW.f = IF(NEW.note = 9, 0, NEW.f)")
	s.ok("UPDATE t SET note = 2")
	s.fails("TF002", "", "UPDATE t SET note = 9")

	for _, alter := range []string{"RENAME COLUMN b TO c", "DROP COLUMN c"} {
		d.exec("ALTER TABLE t " + alter)
		s.fails("42S22", "'b'", "UPDATE t SET note = 3")
		d.wantFinding(fence.Broken, d.name+".t", "a guarded column is missing")
	}
	d.install(d.options("t", "id")) // exemptions are not inherited
	d.wantLevel(fence.LevelEnforced)
	s.fails("TF002", "", "UPDATE t SET note = 3")
}

func TestReplacedColumnStaysGuarded(t *testing.T) {
	d := unguarded(t)
	d.exec("CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, Status INT, note INT); INSERT INTO t (id) VALUES (1)")
	o := d.options("t", "id")
	o.Columns = []string{"STATUS"}
	d.install(o)
	defer d.uninstallTable("t")
	s := d.as(d.app)
	for _, harmless := range []string{
		"ADD c INT", "ADD d INT FIRST", "ADD e INT AFTER status", "RENAME COLUMN b TO f", "DROP f", "MODIFY status BIGINT",
	} {
		d.exec("ALTER TABLE t " + harmless)
		s.ok("UPDATE t SET note = 1")
	}
	for i, place := range []string{"", "", "AFTER old2"} { // from the second round on, status is the last column
		d.exec(fmt.Sprintf("ALTER TABLE t RENAME COLUMN status TO old%d; ALTER TABLE t ADD status INT %s", i, place))
		update := fmt.Sprintf("UPDATE t SET old%d = ", i)
		s.fails("TF002", "column status was moved or replaced", update+"1")
		s.ok(begin + d.enter(1, "1") + update + "2; COMMIT")
		d.wantFinding(fence.Broken, d.name+".t", "column status was moved or replaced")
		d.install(o)
		s.ok(update + "3")
		s.fails("TF002", "", "UPDATE t SET status = 1")
	}
	s.ok("SET autocommit = 0; " + d.enter(1, "1") + "UPDATE t SET note = 2; UPDATE t SET status = 2; COMMIT")
}

func TestExemptColumnsThatCannotBeGuardedAreRejected(t *testing.T) {
	d := unguarded(t)
	d.exec(`CREATE TABLE nulled (id INT, v INT, g INT AS (v + 1), c VARCHAR(20),
			FOREIGN KEY (c) REFERENCES customers (id) ON DELETE SET NULL);
		CREATE TABLE deleted (id INT, v INT, c VARCHAR(20), FOREIGN KEY (c) REFERENCES customers (id) ON DELETE CASCADE)`)
	for _, c := range []struct{ table, name, column, field, text string }{
		{"nulled", "id", "C", "table", "its foreign key"},
		{"nulled", "c", "v", "table", "its foreign key"},
		{"deleted", "id", "v", "table", "its foreign key"},
		{"nulled", "id", "g", "table", "g is generated"},
		{"nulled", "id", "typo", "columns", "typo"},
	} {
		o := d.options(c.table, c.name)
		o.Columns = []string{c.column}
		_, err := mysql.Install(t.Context(), d.root, o)
		wantField(t, err, c.field, c.text)
	}
}

func TestMaintenanceLastsOneTransaction(t *testing.T) {
	d := newShop(t)
	ops, app := d.as(d.ops), d.as(d.app)
	app.ok(newInvoice + begin + d.enter(42, "1") + "COMMIT")
	ops.fails("TF005", "after START TRANSACTION", maintain)
	ops.fails("TF004", "reason", "CALL fence.maintenance(' ')")
	for _, start := range []string{begin, "SET autocommit = 0; "} {
		for _, finish := range []string{"COMMIT", "ROLLBACK", "COMMIT AND CHAIN"} {
			ops.ok(start + maintain + bulkFix + newInvoice + "DELETE FROM invoice_lines; " + bulkFix)
			app.ok("SELECT * FROM invoices") // readers do not wait
			ops.fails("TF002", "", finish+"; "+bulkFix)
			ops.ok("ROLLBACK")
		}
	}
	// Without its log entry, maintenance has no effect.
	ops.fails("TF002", "", "SET autocommit = 1; "+begin+"SAVEPOINT s; "+maintain+"ROLLBACK TO s; "+bulkFix)
	ops.ok("ROLLBACK")
	d.want("SELECT amount FROM invoices WHERE id = 1", "108")
	d.wantMark("1", "42")

	status, err := mysql.Status(t.Context(), d.root)
	log := slices.DeleteFunc(status.Maintenance, func(m mysql.Maintenance) bool { return m.Role != d.ops+"@localhost" })
	if err != nil || len(log) != 4 || log[0].Reason != "backfill" || time.Since(log[0].At).Abs() > time.Hour {
		t.Errorf("log %+v, %v", log, err)
	}
}

func TestMaintenanceIsLimitedToATablesMaintainers(t *testing.T) {
	d := newShop(t)
	ops, app := d.as(d.ops), d.as(d.app)
	ops.ok(newInvoice + begin + maintain + "COMMIT")
	app.fails("42000", "denied", begin+maintain)
	// The session variables alone grant nothing.
	id := d.text("SELECT id FROM fence.maintenance_log WHERE table_schema = DATABASE()")
	app.ok(d.enter(1, "other") + "SELECT '" + id + "', SUBSTRING_INDEX(@fence_claims, ';', 1)" +
		" INTO @fence_maintenance, @fence_maintenance_number")
	app.fails("TF002", "", bulkFix)
	app.ok("ROLLBACK")

	// A printed script for one table keeps the maintainers of the other.
	d.invoices.Maintainers = []string{d.app + "@localhost"}
	d.invoices.Writers = d.invoices.Maintainers
	script, err := mysql.Plan(d.invoices)
	testkit.Must(t, err)
	server.Run(t, script, d.name)
	d.wantLevel(fence.LevelEnforced)
	app.ok("SET autocommit = 0; " + maintain + bulkFix + "COMMIT")
	ops.ok("SET autocommit = 0; " + maintain + "DELETE FROM invoice_lines")
	ops.fails("TF002", "", bulkFix)
	ops.ok("ROLLBACK")

	d.lines.Maintainers = nil
	d.install(d.lines)
	ops.fails("TF005", "not a maintainer", begin+maintain)
	ops.ok("ROLLBACK")
	d.exec("GRANT EXECUTE ON *.* TO " + d.ops + "@localhost")
	d.wantFinding(fence.Weakens, "fence", d.ops+"@localhost can start maintenance")
}

func TestRefusalOfAnInsertShowsTheMark(t *testing.T) {
	d := unguarded(t)
	o := mysql.InstallOptions{Table: "invoices", Resource: "'" + d.name + "/A'", AllowInsert: true} // one lease for all
	d.install(o)
	defer d.uninstallTable("invoices")
	app := d.as(d.app)
	app.ok(begin + d.enter(8642, "A") + "DELETE FROM invoices; COMMIT")
	app.fails("TF002", "the name has a mark, high_water=8642 resource="+d.name+"/A", "INSERT INTO invoices (id) VALUES ('A')")
	app.ok(begin + d.enter(8642, "A") + "INSERT INTO invoices (id) VALUES ('A'); COMMIT")
}
