package sqlite_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
)

// Anyone who can write the file can remove the guard.
func TestTamperingIsFoundAndRepaired(t *testing.T) {
	d := guarded(t, "delete")
	names := strings.Fields(d.text("select group_concat(name, ' ') from sqlite_schema where type = 'trigger' " +
		"and sql not like '%fence_watched%' and sql not like '%fence_expected%'")) // which earlier releases' guards lack
	if len(names) != 10+2*5 {
		t.Errorf("%d triggers: %v", len(names), names)
	}
	repair := func() {
		t.Helper()
		for _, g := range guards {
			d.install(g)
		}
		d.sound()
	}
	for i, name := range names {
		d.ok("drop trigger " + name)
		r := d.verify()
		missing := fence.Finding{Effect: fence.Broken, Subject: name, Text: "the trigger is missing; reinstall"}
		r.Findings = slices.DeleteFunc(r.Findings, func(f fence.Finding) bool { return f.Kind == fence.KindUnguarded })
		if r.Level != fence.LevelNone || len(r.Findings) != 1+i+1 || !slices.Contains(r.Findings, missing) {
			t.Errorf("%d triggers are missing, %s now, findings %v", i+1, name, r.Findings)
		}
	}
	repair()
	for _, c := range []struct{ name, sql, subject, text, undo string }{
		{"another body", "drop trigger fence_insert_claim; create trigger fence_insert_claim before insert on fence_claim begin select 1; end", "fence_insert_claim", "was modified", ""},
		{"another case", "drop trigger fence_lines_delete; create trigger FENCE_lines_delete before delete on lines begin select 1; end", "fence_lines_delete", "was modified", ""},
		{"renamed", "alter table lines rename to rows", "lines", "no such table", "alter table rows rename to lines"},
		{"swapped", "alter table lines rename to old; create table lines as select * from old", "fence_lines_insert", "was modified", "drop table lines; alter table old rename to lines"},
		{"made anew", "create table new as select * from plain; drop table lines; alter table new rename to lines", "fence_lines_updated", "is missing",
			"drop table lines; create table lines (invoice text not null, n int not null, v int, primary key (invoice, n)) without rowid"},
		{"another expression", "update fence_protected set resource = 'invoice' where name = 'lines'", "fence_lines_updated", "was modified", ""},
		{"unreadable key", "update fence_protected set key = 'x' where name = 'lines'", "lines", "its key", ""},
		{"renamed column", "alter table invoices rename column id to ident", "fence_invoices_updated", "rename", "alter table invoices rename column ident to id"},
		{"a trigger on the marks", "create trigger mine before insert on fence_claim begin select raise(ignore); end", "guard", "mine on fence_claim", "drop trigger mine"},
		{"a pragma's place taken", "create view pragma_foreign_keys as select 1 as foreign_keys", "pragma_foreign_keys", "hides", "drop view pragma_foreign_keys"},
		{"a claim left", "pragma foreign_keys = off; drop trigger fence_insert_claim; insert into fence_claim (resource, token) values ('invoices/A', 42)", "fence_claim", "a claim was left", "delete from fence_claim"},
		{"claims can be left", "drop trigger fence_insert_never; insert into fence_never values (1)", "fence_never", "claims can be left", "delete from fence_never"},
		{"no settings", "drop trigger fence_delete_settings; delete from fence_settings", "fence_settings", "its row is missing", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d := guarded(t, "delete")
			d.ok(c.sql)
			d.broken(c.subject, c.text)
			if c.undo != "" {
				d.ok(c.undo)
			}
			for _, g := range guards {
				d.install(g)
			}
			if c.subject == "fence_settings" { // the minimum mark was lost with the row
				d.broken("fence_high_water", "the marks were lost")
				if _, err := sqlite.Raise(t.Context(), d.db, "", 1); err != nil {
					t.Fatal(err)
				}
			}
			d.sound()
			d.fails("update invoices set amount = 9", "TF002")
		})
	}
	d.ok("pragma foreign_keys = off; drop table fence_claim")
	d.broken("fence_claim", "the table is missing")
	d.unchangedAmount("update invoices set amount = 9")
	repair()
}

// unchangedAmount checks that a statement fails and changes no invoice.
func (d *database) unchangedAmount(script string) {
	d.t.Helper()
	if err := d.try(script); err == nil {
		d.t.Errorf("%s: no error", script)
	}
	d.want("select sum(amount) from invoices", "0")
}

func TestAlteredTableStaysGuarded(t *testing.T) {
	d := guarded(t, "delete")
	d.ok("alter table invoices add column note text; alter table invoices rename column amount to total; create index i on invoices (total); create unique index u on invoices (note)")
	d.sound()
	d.ok("drop index u; alter table invoices drop column note")
	d.sound()
	d.ok("create table t (name text, v int); insert into t values ('A', 0)")
	d.install(sqlite.InstallOptions{Table: "t", Resource: "name"})
	// Without its column the expression fails, although the guard's tables have columns with some of these names.
	for _, column := range []string{"resource", "token", "holder"} {
		d.ok("drop table t; create table t (" + column + " text, v int); insert into t values ('A', 0)")
		d.install(sqlite.InstallOptions{Table: "t", Resource: column})
		d.fails("alter table t drop column "+column, "no such column")
		d.install(sqlite.InstallOptions{Table: "t", Resource: `"` + column + `"`})
		d.fails("alter table t drop column "+column, "no such column")
	}
	d.sound()

	// A renamed table stays guarded, and is reinstalled under its new name.
	d.ok("alter table t rename to u")
	d.fails("update u set v = 1", "TF002")
	d.broken("t", "no such table")
	d.install(sqlite.InstallOptions{Table: "u", Resource: "holder"})
	d.sound()
}

// A trigger with RAISE(IGNORE) that fires before the guard's can keep an unchecked insert. Deletes and updates are
// checked beforehand.
func TestTriggerWithRaiseIgnoreIsFound(t *testing.T) {
	d := guarded(t, "delete")
	d.ok("create trigger skip after insert on invoices begin select raise(ignore); end; create trigger skip2 after update on invoices begin select raise(ignore); end; create trigger skip3 after delete on invoices begin select raise(ignore); end")
	d.broken("invoices", "the trigger skip has RAISE(IGNORE)")
	for _, s := range []string{"update invoices set amount = 9 where id = 'A'", "delete from invoices", "insert into invoices values ('N', 1, 'c1', 9)"} {
		d.fails(s, "TF002")
		if !strings.HasPrefix(s, "insert") {
			d.fails(begin+claim("42", "B")+s+end, "TF002")
		}
	}
	if err := d.try(begin + claim("42", "B") + "insert into invoices values ('N', 1, 'c1', 9)" + end); err != nil {
		t.Errorf("the hole that this test is about is not there any more: %v", err)
	}
	if _, err := sqlite.Install(t.Context(), d.db, guards[0]); err == nil {
		t.Error("it was installed")
	}
}

// FAIL stops a statement and keeps its changes, without firing the guard's triggers.
func TestTriggerWithFailIsFound(t *testing.T) {
	d := guarded(t, "delete")
	d.ok("create table log (id text unique); insert into log values ('N'); create trigger fence_price after insert on invoices begin insert into log values (new.id); end")
	r, err := sqlite.Verify(t.Context(), d.db)
	if err != nil || !slices.ContainsFunc(r.Findings, func(f fence.Finding) bool { return strings.Contains(f.Text, "fence_price is newer") }) {
		t.Fatalf("%v, %v", r.Findings, err)
	}
	// After a reinstallation the guard fires first, and other triggers remain.
	d.install(guards[0])
	d.sound()
	d.want("select count(*) from sqlite_schema where name = 'fence_price'", "1")
	d.fails(begin+claim("42", "B")+"insert or fail into invoices values ('N', 1, 'c1', 9)", "TF002")
	d.want("select count(*) from invoices where id = 'N'", "0")
	d.ok("create trigger free after update on customers begin select raise(fail, 'no'); end")
	d.sound()
	d.ok("create table payments (invoice text references invoices on update cascade); create trigger stop after update on payments begin select raise(fail, 'no'); end")
	d.broken("invoices", "the trigger stop has FAIL")
	d.ok("drop trigger stop")
	if err := d.foreign("alter table invoices add column _rowid_ text"); err == nil { // newer versions of SQLite refuse it
		d.broken("invoices", "it has a column _rowid_")
	}
}

func TestLooseFilePermissionsAreFound(t *testing.T) {
	d := guarded(t, "delete")
	finds := func(subject string) bool {
		return slices.ContainsFunc(d.verify().Findings[1:], func(f fence.Finding) bool { return f.Effect == fence.Weakens && f.Subject == subject })
	}
	for _, mode := range []os.FileMode{0o600, 0o640, 0o660, 0o606} {
		testkit.Must(t, os.Chmod(d.file, mode))
		if finds("file") != (mode&0o022 != 0) {
			t.Errorf("mode %#o: %v", mode, d.verify().Findings)
		}
	}
	for _, mode := range []os.FileMode{0o700, 0o755, 0o770, 0o777, 0o777 | os.ModeSticky} {
		testkit.Must(t, os.Chmod(filepath.Dir(d.file), mode))
		if finds("directory") != (mode.Perm()&0o022 != 0 && mode&os.ModeSticky == 0) {
			t.Errorf("directory's mode %#o: %v", mode, d.verify().Findings)
		}
	}
	// Verify must not have released SQLite's locks on the file.
	x := d.open(t, "42", "")
	d.verify()
	if err := d.foreign(".timeout 1\n" + set("43")); err == nil {
		t.Error("a writer came in beside an open one")
	}
	x.commit()
}

func TestUninstallFollowsCaseAndRenames(t *testing.T) {
	ctx, d := t.Context(), guarded(t, "wal")
	if err := sqlite.Uninstall(ctx, d.db, "INVOICES", false); err != nil {
		t.Error(err)
	}
	d.ok("update invoices set amount = 0")
	if err := sqlite.Uninstall(ctx, d.db, "lines", false); err != nil {
		t.Error(err)
	}
	d.broken("guard", "no table is guarded")
	d.install(guards[0])
	d.ok("alter table invoices rename to bills")
	if err := sqlite.Uninstall(ctx, d.db, "invoices", false); err != nil { // the name that the installation took
		t.Error(err)
	}
	d.ok("update bills set amount = 0; alter table bills rename to invoices")
	d.install(guards[0])
	for _, dropMarks := range []bool{false, true} {
		if err := sqlite.Uninstall(ctx, d.db, "invoices", dropMarks); err != nil {
			t.Error(err)
		}
	}
	d.want("select count(*) from sqlite_schema where name like 'fence%'", "0")
}

func TestNewerGuardAndUnrelatedTablesAreLeftAlone(t *testing.T) {
	ctx, d := t.Context(), guarded(t, "wal")
	d.ok("update fence_settings set version = 2")
	_, err := sqlite.Install(ctx, d.db, guards[0])
	wantText(t, "install", err, "version 2")
	_, err = sqlite.Verify(ctx, d.db)
	wantText(t, "verify", err, "version 2")
	plan, err := sqlite.Plan(guards[0])
	testkit.Must(t, err)
	_, err = cli(t, d.file, plan)
	wantText(t, "plan", err, "TF006 fence tampering: the installed guard is a later version")
	d = unguarded(t, "delete")
	d.ok("create table fence_high_water (x int)")
	_, err = sqlite.Install(ctx, d.db, guards[0])
	wantText(t, "another's tables", err, "not this guard's")
}

func TestRaiseToTheMinimumAddsNoMark(t *testing.T) {
	d := guarded(t, "wal")
	for _, resource := range []string{"", "invoices/A"} {
		if n, err := sqlite.Raise(t.Context(), d.db, resource, 45); n != 0 || err != nil {
			t.Errorf("Raise(%q, 45) = %d, %v; want no mark raised", resource, n, err)
		}
	}
}
