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
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// swap is what an online schema change does.
const swap = `CREATE TABLE _new LIKE invoices; INSERT INTO _new SELECT * FROM invoices;
	RENAME TABLE invoices TO _old, _new TO invoices; DROP TABLE _old`

func (d *database) claim(token int, id string) string {
	return begin + d.takeOver(token, id) + "COMMIT"
}

// statusCode runs fence status.
func (d *database) statusCode() (code int, output string) {
	out, err := exec.Command(testbin.Current(d.t), "fence", "status", d.target()).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode(), string(out)
	}
	testkit.Must(d.t, err)
	return 0, string(out)
}

func TestSwappedTableFailsNewTokensUntilItIsReinstalled(t *testing.T) {
	d, other := guarded(t), guarded(t)
	app := d.as(d.app)
	pool := d.server.Open(t, d.app, d.name)
	seal := func(token int64, id string) error {
		return fencemysql.Seal(fence.WithToken(t.Context(), fence.Token{Resource: d.name + "/" + id, Number: token}), pool)
	}
	testkit.Must(t, seal(41, "A"))
	d.exec(swap)
	for _, id := range []string{"A", "B"} { // with a mark, and without
		d.unchanged(func() {
			guardtest.WantText(t, fmt.Sprint(seal(42, id)), "highwater fence install again with --table "+d.name+".invoices")
			if !d.server.MariaDB() { // MySQL's claim cannot check without fixing a snapshot
				return
			}
			app.fails("TF005", "highwater fence install again with --table "+d.name+".invoices", d.claim(42, id))
			app.ok("COMMIT")
		})
	}
	if code, out := d.statusCode(); code != 1 || !strings.Contains(out, "--table "+d.name+".invoices --resource ") {
		t.Errorf("fence status exited with %d, want 1 and the command that repairs the table:\n%s", code, out)
	}
	other.as(other.app).ok(other.claim(42, "A"))
	_, err := mysql.Raise(t.Context(), d.root, d.name+"/A", 42)
	testkit.Must(t, err)

	d.install(d.options("invoices", "id"))
	testkit.Must(t, seal(43, "A"))
	if code, out := d.statusCode(); code != 0 {
		t.Errorf("fence status exited with %d after the repair, want 0:\n%s", code, out)
	}
}

func TestClaimsIgnoreATableThatNeedsNoTriggers(t *testing.T) {
	d := guarded(t)
	app, o := d.as(d.app), d.options("invoices", "id")
	d.exec("DROP TABLE `rows`")
	app.ok(d.claim(41, "A"))
	if code, out := d.statusCode(); code != 0 {
		t.Errorf("fence status exited with %d after a table was dropped, want 0:\n%s", code, out)
	}
	o.Mode = fence.Report
	d.install(o)
	d.exec(swap)
	app.ok(d.claim(42, "A"))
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

func TestCheckForLostTriggersFixesNoSnapshot(t *testing.T) {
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
	body := d.server.Run(t, "SELECT body FROM mysql.proc WHERE db = 'fence' AND name = 'check_triggers'", "--raw")
	variables := regexp.MustCompile(`DECLARE v_schema[^;]*;`).FindString(body)
	query := regexp.MustCompile(`FROM information_schema.TRIGGERS[^;]*;`).FindString(body)
	plan := d.server.Run(t, fmt.Sprintf("DELIMITER //\nBEGIN NOT ATOMIC %s SET v_schema = '%s', v_table = 'invoices'; EXPLAIN SELECT 1 %s END//",
		variables, d.name, query))
	guardtest.WantText(t, plan, "Scanned 0 databases")
}
