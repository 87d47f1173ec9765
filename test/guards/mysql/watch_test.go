package mysql_test

import (
	"database/sql"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/mytest"
)

// swap is what an online schema change does.
const swap = `CREATE TABLE _new LIKE invoices; INSERT INTO _new SELECT * FROM invoices;
	RENAME TABLE invoices TO _old, _new TO invoices; DROP TABLE _old`

// statusCode runs fence status.
func (d *database) statusCode() (code int, output string) {
	out, err := exec.Command(testbin.Current(d.t), "fence", "status", d.target()).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode(), string(out)
	}
	testkit.Must(d.t, err)
	return 0, string(out)
}

func TestLostGuards(t *testing.T) {
	t.Parallel()
	open := func(t *testing.T) contract.Database { return emptyOn(t, mytest.Start(t)).contract() }
	contract.RunLostGuards(t, open)
	contract.RunUpgradeToTheCheck(t, open, "DELETE FROM fence.prefixes; DELETE FROM fence.watched")
}

// check calls the check for the default database, as the manual's plain SQL does.
func (d *database) check(id string) string {
	return "CALL fence.check_tables(DATABASE(), '" + d.name + "/" + id + "'); "
}

func TestAnotherDatabaseStopsOnlyCallersThatNameNone(t *testing.T) {
	live, test := guarded(t), unguarded(t)
	for _, o := range []mysql.InstallOptions{live.options("invoices", "id"), {Table: "plain", Resource: "id"}} {
		test.install(o)
		defer test.uninstallTable(o.Table)
	}
	anyDatabase := "CALL fence.check_triggers('" + live.name + "/A')"
	test.exec("DROP DATABASE " + test.name + "; CREATE DATABASE " + test.name)
	live.as(live.app).ok(live.check("A") + anyDatabase)

	test.exec("CREATE TABLE invoices (id VARCHAR(20))")
	live.as(live.app).ok(live.check("A") + "DO 0")
	if code, out := live.statusCode(); code != 0 {
		t.Errorf("fence status of the live database exited with %d, want 0:\n%s", code, out)
	}
	live.as(live.app).fails("TF005", "--table "+test.name+".invoices", anyDatabase)
	test.as(test.app).fails("TF005", "uninstall --table "+test.name+".plain", live.check("A")+"DO 0")
}

func TestTableOfAnEarlierDatabaseIsExplained(t *testing.T) {
	d := unguarded(t)
	d.install(d.options("plain", "id"))
	defer d.uninstallTable("plain")
	d.exec("DROP DATABASE " + d.name + "; CREATE DATABASE " + d.name)
	_, out := d.statusCode()
	guardtest.WantText(t, out, `an earlier database of this name had it, run highwater fence uninstall \S+ --table `+d.name+".plain")
}

func TestCheckWithoutADatabaseRemembersNoPass(t *testing.T) {
	d := guarded(t)
	app, check := d.as(d.app), "CALL fence.check_triggers('"+d.name+"/A')"
	app.ok(check)
	d.exec(swap)
	app.fails("TF005", "highwater fence install again with --table "+d.name+".invoices", check)
}

// An ORM can flush after the check. With autocommit off, MariaDB's claim would not survive a SET.
func TestCheckForLostTriggersKeepsTheClaim(t *testing.T) {
	d := guarded(t)
	d.as(d.app).ok("SET autocommit = 0; " + d.enter(41, "A") + d.check("A") + write + "; COMMIT")
}

func TestRenamedTableWithAHashedNameIsNotGone(t *testing.T) {
	d := unguarded(t)
	d.exec("CREATE TABLE Bücher LIKE plain")
	d.install(d.options("Bücher", "id"))
	defer d.uninstallTable("Bücher")
	d.exec("RENAME TABLE Bücher TO books")
	d.install(d.options("books", "id"))
	defer d.uninstallTable("books")
	d.as(d.app).ok(d.check("A") + "DO 0")
}

func TestCheckPassesWhileATableIsAltered(t *testing.T) {
	d := guarded(t)
	app := d.as(d.app)
	altered := d.session().start(strings.Repeat("ALTER TABLE invoices FORCE, ALGORITHM=COPY; ALTER TABLE `rows` FORCE; ", 5) + "DO 0")
	for len(altered) == 0 {
		app.ok(begin + d.enter(41, "A") + "SELECT NULL INTO @fence_checked; " + d.check("A") + "COMMIT")
	}
	testkit.Must(t, <-altered)
}

func TestCheckForLostTriggersIgnoresOtherPrefixes(t *testing.T) {
	d := guardedOn(t, mytest.Start(t))
	// The check looks at no table of these, so their entries are enough.
	add := func(from, to int) {
		for _, list := range []string{"prefixes", "watched"} {
			d.exec(fmt.Sprintf(`INSERT INTO fence.%s WITH RECURSIVE s (n) AS (SELECT %d UNION ALL SELECT n + 1 FROM s WHERE n < %d)
				SELECT DATABASE(), CONCAT('t', n), CONCAT(IF(n %% 2, 'a', 'z'), n, '/') FROM s; ANALYZE TABLE fence.%[1]s`, list, from, to))
		}
	}
	app := d.as(d.app)
	reads := func(call string) (n int) {
		app.ok(call + "SET @fence_checked = NULL") // the first call also reads the procedures
		sum := func() (sum int) {
			rows, err := app.conn.QueryContext(t.Context(), "SHOW SESSION STATUS WHERE Variable_name IN ('Handler_read_key', 'Handler_read_next', 'Handler_read_rnd_next')")
			testkit.Must(t, err)
			for rows.Next() {
				testkit.Must(t, rows.Scan(new(string), &n))
				sum += n
			}
			testkit.Must(t, rows.Err())
			return sum
		}
		before := sum()
		app.ok(call + "SET @fence_checked = NULL")
		return sum() - before
	}
	calls := []string{d.check("A"), "CALL fence.check_tables(DATABASE(), 'unknown'); ", "CALL fence.check_triggers('" + d.name + "/A'); "}
	add(1, 30)
	var few []int
	for _, call := range calls {
		few = append(few, reads(call))
	}
	add(31, 200)
	for i, call := range calls {
		if many := reads(call); many > few[i] {
			t.Errorf("%sread %d rows with few tables and %d with many, want no more", call, few[i], many)
		}
	}
}

func TestTableGuardedDuringABlockHasLostNoTriggers(t *testing.T) {
	d := guarded(t)
	d.exec("CREATE TABLE later LIKE invoices")
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: d.name + "/A", Number: 41})
	testkit.Must(t, fencemysql.InTx(ctx, d.server.Open(t, d.app, d.name), nil, func(tx *sql.Tx) error {
		err := tx.QueryRowContext(ctx, "SELECT COUNT(*) FROM plain").Scan(new(int)) // fixes the snapshot
		d.install(d.options("later", "id"))
		t.Cleanup(func() { d.uninstallTable("later") })
		return err
	}))
}

func TestClaimFixesNoSnapshot(t *testing.T) {
	d := guarded(t)
	app := d.as(d.app).at("REPEATABLE READ")
	app.ok(begin + d.takeOver(41, "A") + "DO 0")
	d.exec("UPDATE plain SET amount = 7")
	var amount int
	if err := app.conn.QueryRowContext(t.Context(), "SELECT amount FROM plain").Scan(&amount); err != nil || amount != 7 {
		t.Errorf("the first read after a claim got %d, %v, want 7", amount, err)
	}
	app.ok("COMMIT")
}

// Otherwise MariaDB lists every table on the server for each guarded one.
func TestCheckForLostTriggersLooksEachTableUp(t *testing.T) {
	d := guarded(t)
	if !d.server.MariaDB() { // MySQL's information_schema has other plans
		return
	}
	body := d.server.Run(t, "SELECT body FROM mysql.proc WHERE db = 'fence' AND name = 'check_prefix'", "--raw")
	variables := regexp.MustCompile(`DECLARE v_schema[^;]*;[^;]*;`).FindString(body)
	query := regexp.MustCompile(`FROM information_schema.TRIGGERS[^;]*;`).FindString(body)
	plan := d.server.Run(t, fmt.Sprintf("DELIMITER //\nBEGIN NOT ATOMIC %s SET v_schema = '%s', v_table = 'invoices'; EXPLAIN SELECT 1 %s END//",
		variables, d.name, query))
	guardtest.WantText(t, plan, "Scanned 0 databases")
}
