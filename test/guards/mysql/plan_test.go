package mysql_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func TestPlanRejectsBadOptions(t *testing.T) {
	for field, change := range map[string]func(*mysql.InstallOptions){
		"table":        func(o *mysql.InstallOptions) { o.Table = "a.b.c" },
		"resource":     func(o *mysql.InstallOptions) { o.Resource = "id; DROP TABLE t" },
		"writer":       func(o *mysql.InstallOptions) { o.Writers = nil },
		"columns":      func(o *mysql.InstallOptions) { o.Columns = []string{"status", ""} },
		"maintainer":   func(o *mysql.InstallOptions) { o.Maintainers = []string{"PUBLIC"} },
		"lock-timeout": func(o *mysql.InstallOptions) { o.LockTimeout = time.Millisecond },
	} {
		o := mysql.InstallOptions{Table: "t", Resource: "id", Writers: []string{"app"}}
		change(&o)
		_, err := mysql.Plan(o)
		wantField(t, err, field, "must")
	}
}

// Any table name and expression yields either a script or an error that names the field.
func FuzzPlan(f *testing.F) {
	f.Add("billing.`odd``name`", "'invoices/' || CAST(`id` AS CHAR)")
	f.Add("`open", `CONCAT('it\'s', id`)
	f.Fuzz(func(t *testing.T, table, resource string) {
		script, err := mysql.Plan(mysql.InstallOptions{Table: table, Resource: resource, Writers: []string{"app"}})
		var bad *lease.Error
		if errors.As(err, &bad) && (bad.Field == "table" || bad.Field == "resource") {
			return
		}
		if err != nil || !strings.Contains(script, resource) {
			t.Errorf("no script for %q, %q: %v", table, resource, err)
		}
	})
}

func TestInstallOnAMigrationToolsConnection(t *testing.T) {
	d := unguarded(t)
	o := d.options("invoices", "id")
	o.Writers, o.Columns, o.NoTransaction = []string{d.app + "@localhost"}, []string{"amount"}, true
	script, err := mysql.Plan(o)
	testkit.Must(t, err)
	s := d.session()
	s.ok("SET sql_mode = 'ANSI_QUOTES', autocommit = 0, lock_wait_timeout = 77; " + begin)
	s.ok(script)
	defer d.uninstallTable("invoices")
	var settings string
	err = s.conn.QueryRowContext(t.Context(), "SELECT CONCAT_WS(' ', @@sql_mode, @@autocommit + 0, @@lock_wait_timeout)").
		Scan(&settings)
	if err != nil || settings != "ANSI_QUOTES 0 77" {
		t.Errorf("session settings %q, %v", settings, err)
	}
	d.wantLevel(fence.LevelEnforced)
	d.as(d.app).fails("TF002", "", write)
}
