//go:build slow

package mysql_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/internal/mytest"
)

func TestExpressionsBindToTheRow(t *testing.T) {
	d := unguarded(t)
	d.exec("CREATE TABLE odd (id INT, `date` INT, `a``b` VARCHAR(9), Näme VARCHAR(9) CHARACTER SET utf8mb4, `end` INT) ENGINE=InnoDB")
	for expression, name := range map[string]string{
		"CONCAT('n/', id)":          "n/1",
		"'n/' || ID || '-' || date": "n/1-2",
		"`a``b`":                    "x",
		"CONCAT(`end`, Näme)":       "5ü",
		"end || CASE end WHEN 5 THEN end ELSE NULL END || EXTRACT(DAY FROM DATE '2024-01-07') || DATE('2024-01-07' + INTERVAL end DAY) || CAST(end AS SIGNED INTEGER)": "5572024-01-125",
		"CASE WHEN Näme LIKE 'ü' ESCAPE '!' THEN TIMESTAMPDIFF(YEAR, '2024-01-07', '2026-01-07') + end + EXTRACT(YEAR_MONTH FROM '2001-01-07') END":                    "200108",
		"CASE WHEN id = 1 THEN 'o''n\\'e' ELSE 'x' END":         "o'n'e",
		"\"in \"\"double\"\" quotes\"":                          "in \"double\" quotes",
		"CONCAT (id, ' ', ROUND(id * 1.50, 1), 0x41)":           "1 1.5A",
		"CONVERT(Näme USING utf8mb4) COLLATE utf8mb4_bin":       "ü",
		"CAST(id AS CHAR CHARACTER SET utf8mb4)":                "1",
		"IF(id IS NULL OR NOT id IN (1, 2), _utf8mb4'a', N'b')": "b",
		"SUBSTRING('abc' FROM id + 1 FOR 1)":                    "b",
		"CAST(20240100 + id AS DATE) || '/' || (7 DIV date)":    "2024-01-01/3",
	} {
		d.exec("DELETE FROM odd")
		r := d.install(mysql.InstallOptions{Table: "odd", Resource: "'" + d.name + "/' || (" + expression + ")"})
		s := d.session()
		resource := d.name + "/" + name
		s.ok(begin + fmt.Sprintf("CALL fence.enter('%s', 1, NULL)", strings.ReplaceAll(resource, "'", "''")))
		s.ok("INSERT INTO odd VALUES (1, 2, 'x', 'ü', 5); UPDATE odd SET id = id; COMMIT")
		s.fails("TF002", "fence unclaimed resource="+resource, "DELETE FROM odd")
		for _, f := range r.Findings {
			if f.Effect == fence.Broken && strings.HasPrefix(f.Subject, d.name+".") {
				t.Errorf("%s: %s %s", expression, f.Subject, f.Text)
			}
		}
		if r.Installed != d.name+".odd" || len(r.Samples) != 0 {
			t.Errorf("installed %q, samples %q", r.Installed, r.Samples)
		}
		r = d.install(mysql.InstallOptions{Table: d.name + ".`odd`", Resource: "'" + d.name + "/' || (" + expression + ")"})
		if !slices.Equal(r.Samples, []string{resource}) {
			t.Errorf("samples %q, want %q", r.Samples, resource)
		}
		d.uninstallTable("odd")
	}
}

// Reinstalling keeps the marks, does not disturb writers, repairs the guard, and can change the expression.
func TestReinstallKeepsMarksAndRepairs(t *testing.T) {
	d := guarded(t)
	s := d.session()
	s.ok(begin + d.enter(42, "A") + "COMMIT; " + begin + d.enter(42, "A") + write)
	done := make(chan error, 1)
	go func() {
		_, err := mysql.Install(context.Background(), d.root, d.options("`rows`", "invoice"))
		done <- err
	}()
	if err := <-done; err != nil { // existing objects are not replaced while in use
		t.Errorf("beside a transaction: %v", err)
	}
	d.install(d.options("plain", "id"))
	defer d.uninstallTable("plain")
	s.ok(write + "; COMMIT; " + begin + d.enter(1, "its first") + "INSERT INTO invoices (id) VALUES ('its first')")
	if server.MariaDB() { // MySQL waits for the writers of all guarded tables
		d.install(d.options("plain", "TRIM(id)"))
	}
	s.ok("COMMIT")
	d.wantMark("A", "42")
	// Open writers make it fail as busy, and a table that was unguarded is not registered.
	d.exec("CREATE TABLE busy (id VARCHAR(20)) ENGINE=InnoDB")
	s.ok(begin + "INSERT INTO busy VALUES ('A')")
	o := d.options("busy", "id")
	o.LockTimeout = time.Second
	if _, err := mysql.Install(context.Background(), d.root, o); !errors.Is(err, fence.ErrBusy) {
		t.Errorf("with an open writer: %v", err)
	}
	s.ok("COMMIT")
	d.want("SELECT COUNT(*) FROM fence.protected WHERE table_name = 'busy'", "0")
	s.ok(begin + d.enter(42, "A") + write)
	o = d.options("invoices", "number")
	o.LockTimeout = time.Second
	if _, err := mysql.Install(context.Background(), d.root, o); !errors.Is(err, fence.ErrBusy) {
		t.Errorf("with an open writer: %v", err)
	}
	s.ok("COMMIT")
	d.exec("DROP TRIGGER fence_invoices_update; DROP PROCEDURE fence.check_row")
	o = d.options("invoices", "number")
	d.install(o)
	d.wantLevel(fence.LevelEnforced)
	s.fails("TF002", d.name+"/1", write)
	// Some tools alter a table by filling a new one and swapping the names.
	d.exec("CREATE TABLE fresh LIKE invoices; INSERT INTO fresh SELECT * FROM invoices; RENAME TABLE invoices TO old, fresh TO invoices")
	d.install(o)
	d.wantLevel(fence.LevelEnforced)
	s.fails("TF002", d.name+"/1", write)
}

// Wherever it stops, the old expression, the new one or both are enforced.
func TestInterruptedInstallLeavesTheTableGuarded(t *testing.T) {
	d := guarded(t)
	_, err := mysql.Install(context.Background(), d.root, d.options("invoices", "CONVERT(id, DATE)"))
	wantField(t, err, "resource", "must have types only in CAST()")
	d.wantLevel(fence.LevelEnforced)
	o := d.options("invoices", "number")
	o.Writers = []string{d.app + "@localhost"}
	script, err := mysql.Plan(o)
	testkit.Must(t, err)
	settings, script, _ := strings.Cut(script, "DO GET_LOCK")
	_, script, _ = strings.Cut(script, "LOCK TABLES")
	statements := strings.Split("LOCK TABLES"+script, "//\n")
	statements = statements[:slices.Index(statements, "UNLOCK TABLES")]
	s, late := d.session(), d.session()
	s.ok(settings + begin + d.enter(42, "A") + "INSERT INTO invoices (id, number) VALUES ('A', 1) ON DUPLICATE KEY UPDATE number = 1; COMMIT")
	for i := range statements {
		s.ok(strings.Join(statements[:i+1], ";\n") + "; UNLOCK TABLES")
		for _, write := range []string{write, "INSERT INTO invoices (id, number) VALUES ('new', 7)", "DELETE FROM invoices"} {
			late.fails("TF002", "", write)
		}
		if i%5 == 3 {
			d.wantFinding(fence.Note, d.name+".invoices", "an installation was interrupted")
		}
	}
	s.ok(strings.Join(statements[:4], ";\n") + "; UNLOCK TABLES")
	d.install(o)
	d.wantLevel(fence.LevelEnforced)
	d.want("SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE EVENT_OBJECT_SCHEMA = '"+d.name+"' AND EVENT_OBJECT_TABLE = 'invoices'", "5")
	s.ok(strings.Join(statements[:4], ";\n") + "; UNLOCK TABLES")
	d.uninstallTable("invoices")
	late.ok(write)
	d.install(o) // for the test's end
}

func TestReportModeCountsStatementsByTableAndAccount(t *testing.T) {
	d := guarded(t)
	o := d.options("invoices", "id")
	o.Mode = fence.Report
	d.install(o)
	app, other := d.as(d.app), d.as(d.app)
	app.ok("UPDATE invoices SET amount = amount + 1") // three rows, one statement
	app.ok(begin + "UPDATE invoices SET amount = 1 WHERE id = 'B'")
	other.ok("UPDATE invoices SET amount = 1 WHERE id = 'C'") // not held up
	app.ok("ROLLBACK")                                        // a rolled-back write is not counted
	reported := func() (all []mysql.Reported) {
		t.Helper()
		s, err := mysql.Status(t.Context(), d.root)
		testkit.Must(t, err)
		return s.Reported
	}
	got := reported()
	if len(got) != 1 || got[0].Table != d.name+".invoices" || got[0].Account != d.app+"@localhost" || got[0].Code != "TF002" || got[0].Statements != 2 ||
		time.Since(got[0].FirstAt) > time.Hour || got[0].LastAt.Before(got[0].FirstAt) {
		t.Errorf("%+v", got)
	}
	// It also allows a row whose name is too long, or whose expression fails.
	d.exec("CREATE TABLE odd (id VARCHAR(600)) ENGINE=InnoDB")
	for _, expression := range []string{"id", "'n/' || CAST(id AS UNSIGNED)"} {
		d.install(mysql.InstallOptions{Table: "odd", Resource: expression, Mode: fence.Report})
		d.session().ok("INSERT INTO odd VALUES (REPEAT('x', 600)); UPDATE odd SET id = 'y'; DELETE FROM odd")
	}
	if got := reported(); len(got) != 2 || got[1].Table != d.name+".odd" || got[1].Statements != 6 {
		t.Errorf("%+v", got)
	}
	d.uninstallTable("odd")
	d.install(d.options("invoices", "id"))
	if got := reported(); len(got) > 0 {
		t.Errorf("%+v", got)
	}
}

func TestRaiseBesideOpenAndPreparedTransactions(t *testing.T) {
	t.Parallel()
	d := guardedOn(t, mytest.Start(t)) // where there are no marks of other tests
	ctx := context.Background()
	raise := func(resource string, to lease.Token) (int64, error) {
		if resource != "" {
			resource = d.name + "/" + resource
		}
		return mysql.Raise(ctx, d.root, resource, to)
	}
	s := d.session()
	s.ok(begin + d.enter(43, "A") + d.enter(50, "B") + "COMMIT")
	// Open transactions that cannot be evicted are waited for.
	s.ok(begin + d.enter(50, "A"))
	if _, err := raise("A", 50); !errors.Is(err, fence.ErrBusy) {
		t.Errorf("beside an open transaction: %v", err)
	}
	s.ok("ROLLBACK")

	// It deadlocks with a writer that presents several tokens. The server aborts the transaction that changed less.
	s.ok(begin + d.enter(60, "B") + "INSERT INTO customers WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 100) SELECT CONCAT('many', n) FROM s")
	done := make(chan error, 1)
	go func() {
		_, err := raise("", 61)
		done <- err
	}()
	d.waitsFor(done, "raise")
	s.ok(d.enter(60, "A") + "COMMIT")
	if err := <-done; err != nil {
		t.Errorf("beside a writer of two resources: %v", err)
	}

	const floor = 61
	s.fails("TF006", "least mark is never lowered", "UPDATE fence.settings SET least = least - 1")
	// It also waits for a mark that a prepared transaction has created.
	s.ok("XA START 'x'; " + d.enter(floor+1, "prepared") + "XA END 'x'; XA PREPARE 'x'")
	if _, err := raise("", floor+9); !errors.Is(err, fence.ErrBusy) {
		t.Errorf("beside a prepared transaction: %v", err)
	}
	s.ok("XA COMMIT 'x'")

	// The server's session defaults make no difference.
	d.exec("SET GLOBAL autocommit = 0; SET GLOBAL sql_safe_updates = 1")
	d.root.SetMaxIdleConns(0)
	if _, err := raise("", floor+9); err != nil {
		t.Errorf("with autocommit off and safe updates: %v", err)
	}
	s.fails("TF001", fmt.Sprint("high_water=", floor+9), begin+d.enter(floor+8, "prepared"))
}
