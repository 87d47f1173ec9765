package mysql_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/test/internal/mytest"
)

// A managed service has a binary log, and an administrator who has a role instead of SUPER.
func TestInstallWithoutSuper(t *testing.T) {
	t.Parallel()
	d := unguardedOn(t, mytest.Start(t, "--log-bin=bin", "--server-id=1"))
	d.account("admin", "SELECT")
	d.role("admins", "admin")
	d.exec(`GRANT SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, ALTER, CREATE TEMPORARY TABLES, LOCK TABLES, EXECUTE,
		CREATE VIEW, CREATE ROUTINE, ALTER ROUTINE, TRIGGER, CREATE USER ON *.* TO admins WITH GRANT OPTION`)
	admin := d.server.Open(t, "admin", d.name)
	o := d.options("invoices", "id")
	o.Writers = []string{d.app + "@localhost"}

	const inventory = `SELECT CONCAT_WS(' ', (SELECT COUNT(*) FROM information_schema.SCHEMATA),
		(SELECT COUNT(*) FROM information_schema.TRIGGERS), (SELECT COUNT(*) FROM information_schema.ROUTINES),
		(SELECT COUNT(*) FROM mysql.user), (SELECT COUNT(*) FROM mysql.procs_priv), (SELECT COUNT(*) FROM mysql.tables_priv))`
	failsCleanly := func(o mysql.InstallOptions, want string) {
		t.Helper()
		before := d.text(inventory)
		_, err := mysql.Install(t.Context(), admin, o)
		if got := fmt.Sprint(err, hint.Of(err)); !strings.Contains(got, want) || strings.Contains(got, "install again") {
			t.Errorf("%s, want %q", got, want)
		}
		d.want(inventory, before)
	}
	definer := "SET_ANY_DEFINER"
	if server.MariaDB() {
		definer = "SET USER"
	}
	failsCleanly(o, "missing privilege: "+definer)
	d.exec("GRANT " + definer + " ON *.* TO admins")
	failsCleanly(o, "turn on log_bin_trust_function_creators")
	d.exec("SET GLOBAL log_bin_trust_function_creators = ON")
	bad := d.options("plain", "id")
	bad.Writers, bad.Maintainers = []string{"admin@localhost"}, []string{d.app + "@localhost", "nobody"}
	failsCleanly(bad, "nobody must be an account")

	if r, err := mysql.Install(t.Context(), admin, o); err != nil || r.Level == fence.LevelNone {
		t.Fatalf("%v, findings %v", err, r.Findings)
	}
	failsCleanly(bad, "nobody must be an account")
	bad.Table = o.Table
	failsCleanly(bad, "nobody must be an account")
	app := d.as(d.app)
	app.ok(begin + d.enter(42, "A") + write + "; COMMIT")
	app.fails("TF002", "", write)

	// A change to a shared object is not undone, and is named.
	bad.LockTimeout = long
	if _, err := mysql.Install(t.Context(), admin, bad); !strings.Contains(hint.Of(err),
		"changed: fence.enter, fence.take_over;") {
		t.Errorf("%v, hint %q", err, hint.Of(err))
	}
}
