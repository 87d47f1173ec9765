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
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/mytest"
)

// wantField checks that err names a field.
func wantField(t testing.TB, err error, field, text string) {
	t.Helper()
	var bad *lease.Error
	if !errors.As(err, &bad) || bad.Field != field || !strings.Contains(bad.Detail, text) {
		t.Errorf("%v, want field %s, %q", err, field, text)
	}
}

// The error names the field, and nothing changes.
func TestInstallRefusesWhatItCannotGuard(t *testing.T) {
	d := unguarded(t)
	d.install(d.options("plain", "id"))
	d.uninstallTable("plain")
	d.exec(`CREATE TABLE isam (id VARCHAR(20)) ENGINE=MyISAM;
		CREATE VIEW v AS SELECT * FROM plain;
		CREATE TABLE stamped (id INT, at TIMESTAMP, shown VARCHAR(40) AS (CONCAT(at)) VIRTUAL) ENGINE=InnoDB;
		CREATE TABLE deleted (id VARCHAR(20), c VARCHAR(20), CONSTRAINT deleted_c FOREIGN KEY (c) REFERENCES customers (id) ON DELETE CASCADE) ENGINE=InnoDB;
		CREATE TABLE updated (id VARCHAR(20), c VARCHAR(20), CONSTRAINT updated_c FOREIGN KEY (c) REFERENCES customers (id) ON UPDATE CASCADE) ENGINE=InnoDB;
		CREATE TABLE nulled (id VARCHAR(20), c VARCHAR(20), CONSTRAINT nulled_c FOREIGN KEY (c) REFERENCES customers (id) ON DELETE SET NULL) ENGINE=InnoDB`)
	type refused struct{ table, resource, field, text string }
	all := []refused{
		{"", "id", "table", "must name"},
		{"invoices", " ", "resource", "must be an SQL expression"},
		{"nowhere", "id", "table", "there is no such table"},
		{"isam", "id", "table", "InnoDB"},
		{"v", "id", "table", "not an ordinary table"},
		{"deleted", "id", "table", "its foreign key deleted_c"},
		{"updated", "id", "table", "its foreign key updated_c"},
		{"nulled", "id", "table", "its foreign key nulled_c"},
		{"mysql.db", "Db", "table", "belongs to the system"},
		{"fence.high_water", "resource", "table", "belongs to the system or to the guard"},
		{"a.b.c", "id", "table", "must be a table's name"},
		{"`invoices", "id", "table", "not closed"},
		{"invoices", "number1", "resource", "Unknown column 'number1'"},
		{"invoices", "RAND()", "resource", "fence_resource"},
		{"invoices", "NOW()", "resource", "fence_resource"},
		{"invoices", "(SELECT 'x')", "resource", "expression"},
		{"stamped", "CONCAT(id, '/', DATE(`At`))", "resource", "must not read the TIMESTAMP at"},
		{"stamped", "shown", "resource", "must not read the VIRTUAL shown"},
		{"stamped", "CONVERT(id, CHAR) || CONVERT(id, DATE)", "resource", "must have types only in CAST()"},
		{"invoices", "FROM_UNIXTIME (number)", "resource", "must not contain FROM_UNIXTIME, which depends on session settings"},
		{"invoices", "MonthName('2024-01-01')", "resource", "must not contain MONTHNAME"},
		{"invoices", "REGEXP_REPLACE(id, ' .*', '')", "resource", "must not contain REGEXP_REPLACE"},
		{"invoices", "PASSWORD(id)", "resource", "must not contain PASSWORD"},
		{"invoices", "id RLIKE 'a b'", "resource", "must not contain RLIKE"},
		{"invoices", "TIMESTAMP(MAKETIME(number, 0, 0))", "resource", "must not contain MAKETIME"},
		{"invoices", "YEAR(CAST(id AS TIME))", "resource", "must not contain TIME"},
		{"invoices", "COALESCE(id, DEFAULT(id))", "resource", "must not contain DEFAULT()"},
		{"invoices", "DATE_FORMAT(id, '%Y %M')", "resource", "a day or month name"},
		{"invoices", "CONCAT(number / 3)", "resource", "DIV"},
		{"invoices", "@x", "resource", "must not contain '@'"},
		{"invoices", "id; DROP TABLE invoices", "resource", "must not contain ';'"},
		{"invoices", "'a", "resource", "not closed"},
		{"invoices", "id -- x", "resource", "comments"},
		{"invoices", "invoices.id", "resource", "must not qualify"},
		{"invoices", "id) STORED, ADD COLUMN x INT AS (1", "resource", "parenthesis"},
	}
	if server.MariaDB() {
		d.exec("CREATE SEQUENCE seq; CREATE TABLE versioned (id VARCHAR(20)) ENGINE=InnoDB WITH SYSTEM VERSIONING")
		all = append(all, refused{"seq", "id", "table", "not an ordinary table"}, refused{"versioned", "id", "table", "system versioning"})
	}
	for _, c := range all {
		_, err := mysql.Install(context.Background(), d.root, mysql.InstallOptions{Table: c.table, Resource: c.resource})
		wantField(t, err, c.field, c.text)
		if strings.HasPrefix(c.text, "its foreign key") {
			guardtest.WantText(t, hint.Of(err), "RESTRICT", "--operations", "--columns", "--cooperative")
		}
		d.want("SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = '"+d.name+"'", "0")
		d.want("SELECT COUNT(*) FROM fence.protected WHERE table_schema = '"+d.name+"'", "0")
	}
	for _, timeout := range []time.Duration{-1, time.Millisecond, 1500 * time.Millisecond, 25 * time.Hour} {
		_, err := mysql.Install(context.Background(), d.root, mysql.InstallOptions{Table: "invoices", Resource: "id", LockTimeout: timeout})
		wantField(t, err, "lock-timeout", "whole seconds")
	}
	if err := mysql.Uninstall(context.Background(), d.root, "invoices", false); err != nil {
		wantField(t, err, "table", "is not guarded")
	}
}

// That includes privileges that come from roles.
func TestWritersDefaultToAccountsWithWritePrivileges(t *testing.T) {
	d := unguarded(t)
	role, to := "r_"+d.name, "TO"
	if server.MariaDB() {
		to = "FOR"
	} else {
		role += "@%"
	}
	d.exec(fmt.Sprintf(`CREATE ROLE r_%[1]s; GRANT INSERT ON %[1]s.plain TO r_%[1]s; CREATE USER u_%[1]s@localhost; GRANT r_%[1]s TO u_%[1]s@localhost; SET DEFAULT ROLE r_%[1]s %[2]s u_%[1]s@localhost;
		GRANT SELECT ON %[1]s.* TO u_%[1]s@localhost`, d.name, to))
	defer d.exec(fmt.Sprintf("DROP ROLE r_%[1]s; DROP USER u_%[1]s@localhost", d.name))
	r := d.install(d.options("plain", "id"))
	defer d.uninstallTable("plain")
	if !slices.Contains(r.Writers, d.app+"@localhost") || !slices.Contains(r.Writers, role) || slices.ContainsFunc(r.Writers, func(w string) bool { return strings.HasPrefix(w, "root") }) {
		t.Errorf("writers %q", r.Writers)
	}
	s := d.as("u_" + d.name)
	s.ok(begin + d.enter(1, "new") + "INSERT INTO plain VALUES ('new', 1); COMMIT")
	// Writers can also be named.
	o := d.options("invoices", "id")
	o.Writers = []string{"u_" + d.name + "@localhost", "r_" + d.name}
	r = d.install(o)
	defer d.uninstallTable("invoices")
	if !slices.Contains(r.Writers, "u_"+d.name+"@localhost") {
		t.Errorf("writers %q", r.Writers)
	}
	o.Writers = []string{"nobody_" + d.name + "@localhost"}
	_, err := mysql.Install(context.Background(), d.root, o)
	wantField(t, err, "writer", "must be an account or a role")
}

func TestScriptDoesWhatInstallDoes(t *testing.T) {
	d := unguarded(t)
	_, err := mysql.Plan(d.options("invoices", "id"))
	wantField(t, err, "writer", "must be given with --print")
	o := d.options("invoices", "id")
	o.Writers = []string{d.app + "@localhost"}
	script, err := mysql.Plan(o)
	testkit.Must(t, err)
	other := mytest.Start(t)
	other.Run(t, "CREATE USER "+d.app+"@localhost;"+server.Dump(t, "--databases", d.name))
	for range 2 { // repeatable
		other.Run(t, script, d.name)
	}
	p := d.on(other)
	p.wantLevel(fence.LevelEnforced)
	// Writers of other tables keep their privileges.
	p.exec("CREATE USER `o'ther`; CREATE ROLE clerks; GRANT EXECUTE ON PROCEDURE fence.enter TO `o'ther`, clerks")
	other.Run(t, script, d.name)
	for _, procedure := range []string{"enter", "leave"} {
		p.want("SELECT GROUP_CONCAT(User ORDER BY User) FROM mysql.procs_priv WHERE Db = 'fence' AND Routine_name = '"+procedure+"'", d.app+",clerks,o'ther")
	}
	p.exec("REVOKE EXECUTE ON PROCEDURE fence.enter FROM clerks")
	other.Run(t, script, d.name)
	p.want("SELECT COUNT(*) FROM mysql.procs_priv WHERE Db = 'fence' AND User = 'clerks'", "0")
	p.want("SELECT CONCAT(table_schema, table_name, resource) FROM fence.protected", d.name+"invoices"+o.Resource)
	if _, err := p.root.Exec(begin + d.enter(42, "A") + write + "; COMMIT"); err != nil {
		t.Error(err)
	}
	_, err = p.root.Exec(write)
	wantError(t, "no token", err, "TF002", "")
	// The script refuses what Install refuses.
	p.exec("CREATE TABLE isam (id VARCHAR(20)) ENGINE=MyISAM")
	o = d.options(d.name+".isam", "id")
	o.Writers = []string{"public"}
	if script, err = mysql.Plan(o); err != nil {
		t.Fatal(err)
	}
	if _, err := other.Try(script); err == nil || !strings.Contains(err.Error(), "TF005") || !strings.Contains(err.Error(), "InnoDB") {
		t.Errorf("the plan for a MyISAM table: %v", err)
	}
	p.want("SELECT COUNT(*) FROM fence.protected", "1")
}

// If a view has replaced the table, its functions must not run with the administrator's privileges.
func TestViewInTheTablesPlace(t *testing.T) {
	d := guarded(t)
	d.exec(`CREATE TABLE ran (n INT) ENGINE=InnoDB;
		CREATE FUNCTION spy() RETURNS INT DETERMINISTIC MODIFIES SQL DATA SQL SECURITY INVOKER BEGIN INSERT INTO ran VALUES (1); RETURN 1; END;
		RENAME TABLE invoices TO kept; CREATE SQL SECURITY INVOKER VIEW invoices AS SELECT 'A' AS id, 1 AS amount FROM (SELECT 1) d WHERE spy()`)
	d.wantFinding(fence.Broken, d.name+".invoices", "it is not an ordinary table")
	o := d.options("invoices", "id")
	o.Writers = []string{d.app + "@localhost"}
	_, err := mysql.Install(t.Context(), d.root, o)
	wantField(t, err, "table", "it is not an ordinary table")
	script, err := mysql.Plan(o)
	testkit.Must(t, err)
	if _, err := server.Try(script, d.name); err == nil {
		t.Error("the plan guards a view")
	}
	d.want("SELECT COUNT(*) FROM ran", "0")
	d.exec("SELECT * FROM invoices")
	d.want("SELECT COUNT(*) > 0 FROM ran", "1")
	d.exec("DROP VIEW invoices; RENAME TABLE kept TO invoices")
	d.install(o)
	d.wantLevel(fence.LevelEnforced)
}

// The server may have no guard yet.
func TestConcurrentInstallsSucceed(t *testing.T) {
	d := unguardedOn(t, mytest.Start(t))
	tables := []string{"invoices", "`rows`", "plain", "customers"}
	done := make(chan error, len(tables))
	for _, name := range tables {
		go func() {
			_, err := mysql.Install(context.Background(), d.root, d.options(name, "'x'"))
			done <- err
		}()
	}
	for range tables {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	d.wantLevel(fence.LevelEnforced)
}

func TestTablesThatDifferByCaseHaveSeparateGuards(t *testing.T) {
	d := unguarded(t)
	tables := []string{"twin", "Twin", "twín"}
	for _, name := range tables {
		d.exec("CREATE TABLE " + name + " (id VARCHAR(20)) ENGINE=InnoDB")
		d.install(d.options(name, "id"))
	}
	d.wantLevel(fence.LevelEnforced)
	s := d.session()
	for i, name := range tables {
		for _, guarded := range tables[i:] {
			s.fails("TF002", "", "INSERT INTO "+guarded+" VALUES ('A')")
		}
		d.uninstallTable(name)
	}
}

// A server may require primary keys. If MySQL does not record transactions, it cannot identify them, and installation
// and writes fail.
func TestGuardWorksOrFailsClosedUnderServerSettings(t *testing.T) {
	t.Parallel()
	options, invoices := []string{"--lower-case-table-names=1"}, "Invoices"
	if !server.MariaDB() {
		invoices = "invoices"
		options = []string{"--sql-require-primary-key=ON", "--partial-revokes=ON"}
	}
	other := mytest.Start(t, options...)
	d := guardedOn(t, other)
	d.install(d.options(invoices, "id"))
	d.wantLevel(fence.LevelEnforced)
	p, err := mysql.Probe(t.Context(), other.Config(t, "root", ""))
	testkit.Must(t, err)
	if _, err := p.Read(t.Context(), "verify"); err != nil { // makes the table
		t.Error(err)
	}
	if err := p.Close(); err != nil {
		t.Error(err)
	}
	d.wantLevel(fence.LevelEnforced)

	s := d.session()
	s.ok(begin + d.enter(42, "A") + write)
	d.exec("UPDATE performance_schema.setup_consumers SET ENABLED = 'NO' WHERE NAME = 'events_transactions_current'")
	s.ok(write + "; COMMIT")
	s.fails("TF002", "", begin+write)
	if server.MariaDB() {
		s.ok(d.enter(42, "A") + write + "; COMMIT")
		d.wantLevel(fence.LevelEnforced)
		return
	}
	d.exec("INSTALL PLUGIN group_replication SONAME 'group_replication.so'; SET GLOBAL group_replication_single_primary_mode = OFF")
	d.wantFinding(fence.Weakens, "server", "all writers must use one node")
	s.fails("TF002", "after START TRANSACTION", d.enter(42, "A"))
	s.fails("TF002", "", write)
	d.wantFinding(fence.Broken, d.name+".invoices", "performance_schema must record transactions")
	_, err = mysql.Install(t.Context(), d.root, d.options("plain", "id"))
	wantField(t, err, "table", "performance_schema must record transactions")
}

func TestNewerGuardAndUnrelatedDatabaseAreLeftAlone(t *testing.T) {
	t.Parallel()
	other := mytest.Start(t)
	db := other.Open(t, "root", "")
	exec := func(script string) {
		t.Helper()
		if _, err := db.Exec(script); err != nil {
			t.Fatal(err)
		}
	}
	exec("CREATE DATABASE fence; CREATE TABLE fence.garden (id INT); CREATE DATABASE b; CREATE TABLE b.t (id INT) ENGINE=InnoDB")
	o := mysql.InstallOptions{Table: "b.t", Resource: "id"}
	if _, err := mysql.Install(t.Context(), db, o); err == nil || !strings.Contains(err.Error(), "not this guard's") {
		t.Errorf("%v", err)
	}
	for _, err := range []error{
		func() error { _, err := mysql.Verify(t.Context(), db); return err }(),
		func() error { _, err := mysql.Floor(t.Context(), db); return err }(),
		func() error { _, err := mysql.Raise(t.Context(), db, "", 1); return err }(),
		mysql.Uninstall(t.Context(), db, "b.t", true),
	} {
		if !errors.Is(err, mysql.ErrNotInstalled) {
			t.Errorf("%v", err)
		}
	}
	exec("DROP DATABASE fence")
	_, err := mysql.Install(t.Context(), db, mysql.InstallOptions{Table: "t", Resource: "id"})
	wantField(t, err, "table", "must include its database")
	if _, err := mysql.Install(t.Context(), db, o); err != nil {
		t.Fatal(err)
	}
	exec("UPDATE fence.settings SET version = 99")
	if _, err := mysql.Install(t.Context(), db, o); err == nil || !strings.Contains(err.Error(), "version 99") {
		t.Errorf("%v", err)
	}
	if _, err := mysql.Verify(t.Context(), db); err == nil || !strings.Contains(err.Error(), "version 99") {
		t.Errorf("%v", err)
	}
}

func TestUninstallNamesTheFieldAndForgetsADroppedTable(t *testing.T) {
	t.Parallel()
	ctx, d := t.Context(), unguardedOn(t, mytest.Start(t))
	d.install(d.options("`rows`", "invoice"))
	wantField(t, mysql.Uninstall(ctx, d.root, "invoices", false), "table", "is not guarded")
	d.install(d.options("invoices", "id"))
	wantField(t, mysql.Uninstall(ctx, d.root, "invoices", true), "drop-marks", "still used by "+d.name+".rows")
	d.uninstallTable("invoices")
	d.exec("RENAME TABLE `rows` TO kept")
	for _, dropMarks := range []bool{false, true} {
		testkit.Must(t, mysql.Uninstall(ctx, d.root, "`rows`", dropMarks))
	}
	d.want(d.contract().Objects, "0")
}
