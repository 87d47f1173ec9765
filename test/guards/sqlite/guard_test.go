package sqlite_test

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
)

// Each is rejected without a token, with a stale one, and with another resource's.
func TestEveryKindOfStatementIsGuarded(t *testing.T) {
	statements := []string{
		"update invoices set amount = amount + 1 where id = 'A'",
		"update or ignore invoices set amount = amount + 1 where id = 'A'",
		"update or replace invoices set amount = amount + 1 where id = 'A'",
		"update or fail invoices set amount = amount + 1 where id = 'A'",
		"update or rollback invoices set amount = amount + 1 where id = 'A'",
		"update invoices set amount = n.x from (select 9 as x) as n where id = 'A'",
		"update invoices set rowid = 77 where id = 'A'",
		"insert into invoices select id, 5, customer, number from invoices where id = 'A' on conflict (id) do update set amount = excluded.amount",
		"insert or replace into invoices values ('A', 7, 'c1', 1)",
		"replace into invoices values ('A', 8, 'c1', 1)",
		"with n (x) as (select 3) update invoices set amount = (select x from n) where id = 'A'",
		"insert into lines values ('A', 3, 1)",
		"insert or ignore into lines values ('A', 4, 1)",
		"update lines set v = v + 1",
		"update lines set n = n + 10",
		"delete from lines",
		"update customers set id = 'c3' where id = 'c2'; insert into customers values ('c9'); update invoices set customer = 'c9' where id = 'A'; update customers set id = 'c10' where id = 'c9'",
		"savepoint s; update invoices set amount = 4 where id = 'A'; release s",
		"delete from invoices where id = 'A'",
		"insert into invoices values ('A', 1, 'c1', 1)",
	}
	each(t, func(t *testing.T, d *database, run func(string) error) {
		testkit.Must(t, run(begin+claim("42", "A")+claim("42", "C")+end))
		for _, s := range statements {
			d.unchanged(func() {
				wantText(t, s, run(s), "TF002 fence")
				wantText(t, s, run(begin+s+"; commit"), "TF002 fence")
				wantText(t, s, run(begin+claim("99", "B")+s+end), "TF002 fence")
				wantText(t, s, run(begin+claim("41", "A")+s+end), "TF001 fence stale")
			})
			before := d.state()
			if err := run(begin + claim("42", "A") + claim("42", "C") + s + end); err != nil {
				t.Fatalf("%s: %v", s, err)
			}
			if d.state() == before {
				t.Errorf("%s: nothing has changed", s)
			}
		}
		d.wantMark("invoices/A", "42")
		d.sound()
	})
}

func TestReplaceAndCascadeNeedEveryResourcesToken(t *testing.T) {
	each(t, func(t *testing.T, d *database, run func(string) error) {
		a, b := claim("42", "A"), claim("42", "B")
		for _, s := range []string{
			"update or replace invoices set id = 'B' where id = 'A'",
			"update or replace invoices set number = 2 where id = 'A'", // deletes B
			"insert or replace into invoices values ('A', 0, 'c1', 2)", // deletes B
			"delete from customers where id = 'c1'",                    // and with it A and B
			"update lines set invoice = 'B'",
		} {
			d.unchanged(func() {
				wantText(t, s, run(begin+a+s+end), "fence")
				wantText(t, s, run(begin+b+s+end), "TF002 fence")
			})
			if err := run(begin + a + b + s + "; rollback"); err != nil {
				t.Errorf("%s: %v", s, err)
			}
		}
	})
}

// That includes the cascade of DROP TABLE.
func TestCascadesAreGuarded(t *testing.T) {
	each(t, func(t *testing.T, d *database, run func(string) error) {
		for _, s := range []string{"delete from customers", "update customers set id = id || 'x'", "drop table customers"} {
			d.unchanged(func() {
				wantText(t, s, run(s), "TF002 fence")
				wantText(t, s, run(begin+claim("42", "A")+claim("42", "B")+s+end), "TF002 fence")
			})
		}
	})
}

func TestClaimsOfOtherTypesChangeNothing(t *testing.T) {
	each(t, func(t *testing.T, d *database, run func(string) error) {
		testkit.Must(t, run(begin+claim("9007199254740", "A")+end))
		values := map[string]string{}
		for _, token := range []string{
			"'042'", "'4e1'", "42.0", "4e1", "''", "'42 '", "' 42'", "'+42'", "'42.0'", "x'3432'", "'x'",
			"9223372036854775808", "'9223372036854775808'", "'1000000000000000'",
		} {
			values["'invoices/A', "+token+", null"] = "token"
		}
		for _, resource := range []string{"x'41'", "char(0)"} {
			values[resource+", 42, null"] = "resource"
		}
		values["'invoices/A', 9007199254741, x'41'"] = "holder"
		for v, field := range values {
			d.unchanged(func() {
				script := begin + "insert into fence_claim (resource, token, holder) values (" + v + ")" + end
				wantText(t, v, run(script), "TF004 fence unacceptable "+field)
			})
		}
		// A token can be presented as text.
		testkit.Must(t, run(begin+claim("'9007199254741'", "A")+"update invoices set amount = amount + 1 where id = 'A'"+end))
		d.wantMark("invoices/A", "9007199254741")
		d.want("select typeof(token) from fence_high_water", "integer")
	})
}

func TestCollationAndAffinityDoNotMergeResources(t *testing.T) {
	d := unguarded(t, "delete")
	d.ok("create table n (id text collate nocase primary key, v int); insert into n values ('caf\u00e9-1', 0)")
	for _, expression := range []string{"id", "id collate nocase", "(id) collate rtrim", "n.id"} {
		if expression == "n.id" {
			_, err := sqlite.Install(t.Context(), d.db, sqlite.InstallOptions{Table: "n", Resource: expression})
			wantText(t, expression, err, "no such column")
			continue
		}
		d.install(sqlite.InstallOptions{Table: "n", Resource: expression})
		for _, variant := range []string{"CAF\u00c9-1", "Caf\u00e9-1", "caf\u00e9-1 ", "cafe\u0301-1", "caf\u00e9%2D1"} {
			d.fails(begin+"insert into fence_claim (resource, token) values ('"+variant+"', 42); update n set v = 1", "TF002")
			// The table's key treats the names as equal, but the guard does not.
			d.fails(begin+"insert into fence_claim (resource, token) values ('"+variant+"', 42); replace into n values ('"+variant+"', 1); update n set v = 2 where id = 'caf\u00e9-1'", "")
		}
		d.ok(begin + "insert into fence_claim (resource, token) values ('caf\u00e9-1', 42); update n set v = 1" + end)
	}
	// A number's name is its canonical text, not any text with that value.
	d.ok("create table i (id integer primary key, v int); insert into i values (5, 0)")
	d.install(sqlite.InstallOptions{Table: "i", Resource: "id"})
	for _, name := range []string{"05", "5.0", " 5", "5e0"} {
		d.fails(begin+"insert into fence_claim (resource, token) values ('"+name+"', 42); update i set v = 1", "TF002")
	}
	d.ok(begin + "insert into fence_claim (resource, token) values ('5', 42), ('6', 42); update i set v = 1; insert into i (v) values (1)" + end)
	d.want("select max(id) from i", "6")
}

func TestResourceFollowsDefaultsAndTriggers(t *testing.T) {
	d := unguarded(t, "delete")
	d.ok("create table s (r text not null default 'other', v int, g text generated always as ('g/' || r))")
	d.install(sqlite.InstallOptions{Table: "s", Resource: "g"})
	mine := begin + "insert into fence_claim (resource, token) values ('g/mine', 42); "
	d.ok(mine + "insert into s (r, v) values ('mine', 1)" + end)
	d.fails(mine+"insert or replace into s (r, v) values (null, 1)", "TF002")
	d.fails(mine+"update or replace s set r = null", "TF002")
	d.fails(mine+"insert into s (v) values (1)", "TF002")
	// Changes made by the table's own triggers are checked like any other.
	d.ok("create trigger moves after insert on s begin update s set r = 'moved' where rowid = new.rowid; end")
	d.fails(mine+"insert into s (r, v) values ('mine', 1)", "TF002")
	d.ok(mine + "insert into fence_claim (resource, token) values ('g/moved', 1); insert into s (r, v) values ('mine', 1)" + end)
	d.install(sqlite.InstallOptions{Table: "s", Resource: "g"})
	d.sound()
}

func TestClaimEndsWithItsTransaction(t *testing.T) {
	each(t, func(t *testing.T, d *database, run func(string) error) {
		d.unchanged(func() {
			const left = "FOREIGN KEY constraint failed"
			wantText(t, "autocommit", run(claim("42", "A")), left)
			wantText(t, "not deleted", run(begin+claim("42", "A")+"update invoices set amount = 9 where id = 'A'; commit"), left)
			wantText(t, "leftover", run(begin+"insert into fence_claim (resource, token, leftover) values ('invoices/A', 42, null); commit"), "TF006")
			wantText(t, "changed", run(begin+claim("42", "B")+"update fence_claim set resource = 'invoices/A'"+end), "TF006")
			wantText(t, "let stay", run(begin+"insert into fence_never values (1)"), "TF006")
			wantText(t, "deferred and deleted", run(begin+claim("42", "A")+"delete from fence_claim; update invoices set amount = 9 where id = 'A'; commit"), "TF002")
			wantText(t, "rolled back", run(begin+"savepoint s; "+claim("42", "A")+"rollback to s; update invoices set amount = 9 where id = 'A'; commit"), "TF002")
			wantText(t, "settings within", run(begin+claim("42", "A")+"pragma foreign_keys = off; commit"), left)
		})
		d.want("select count(*) from fence_claim", "0")
	})
}

// A statement's conflict clause also applies inside the triggers that it fires.
func TestConflictClausesDoNotBypassTheGuard(t *testing.T) {
	each(t, func(t *testing.T, d *database, run func(string) error) {
		for i, or := range []string{"ignore", "replace", "fail", "abort", "rollback"} {
			token := string(rune('3' + i))
			into := "insert or " + or + " into fence_claim (resource, token) values ('invoices/A', "
			if err := run(begin + into + token + "1); update invoices set amount = amount + 1 where id = 'A'" + end); err != nil {
				t.Errorf("%s: %v", or, err)
			}
			d.wantMark("invoices/A", token+"1")
			d.unchanged(func() { wantText(t, or, run(begin+into+"12)"+end), "TF001") })
		}
	})
}

func TestNoSettingOrConflictClauseLowersAMark(t *testing.T) {
	each(t, func(t *testing.T, d *database, run func(string) error) {
		testkit.Must(t, run(begin+"insert into fence_claim (resource, token, holder) values ('invoices/A', 42, 'b')"+end))
		for _, settings := range []string{"", "pragma recursive_triggers = off; pragma foreign_keys = off; pragma ignore_check_constraints = on; "} {
			for _, s := range []string{
				"update fence_high_water set token = 41",
				"update or replace fence_high_water set token = 1",
				"update fence_high_water set token = 1000000000000000",
				"update fence_high_water set token = 'x'",
				"update fence_high_water set resource = 'invoices/B'",
				"update fence_high_water set holder = 'c'",
				"update fence_high_water set holder = null",
				"delete from fence_high_water",
				"insert or replace into fence_high_water (resource, token) values ('invoices/A', 1)",
				"replace into fence_high_water (resource, token) values ('invoices/A', 43)",
				"insert into fence_high_water (resource, token) values ('invoices/A', 1) on conflict do update set token = 1",
				"insert into fence_high_water (resource, token) values ('invoices/N', 0)",
				"insert into fence_high_water (resource, token) values ('', 1)",
				"update fence_settings set least = -1",
				"update fence_settings set version = 0",
				"insert or replace into fence_settings values (1, 1, 0)",
				"insert into fence_settings values (2, 1, 0)",
				"delete from fence_settings",
			} {
				d.unchanged(func() { wantText(t, s, run(settings+s), "TF00") })
			}
		}
		// Raising a mark by hand is allowed.
		if err := run("update fence_high_water set token = 50, holder = null where resource = 'invoices/A' and token < 50"); err != nil {
			t.Error(err)
		}
		wantText(t, "raised by hand", run(begin+claim("49", "A")+end), "TF001")
		if err := run(begin + "insert into fence_claim (resource, token, holder) values ('invoices/A', 50, 'x')" + end); err != nil {
			t.Error(err)
		}
		d.wantMark("invoices/A", "50 x")
	})
}

func TestUnsafeSettingsAreRefused(t *testing.T) {
	crossed(t, func(t *testing.T, d *database, run func(string) error) {
		testkit.Must(t, run(begin+claim("42", "B")+end))
		wal := d.text("pragma journal_mode") == "wal"
		d.unchanged(func() {
			for setting, want := range map[string]string{
				"foreign_keys = off":   "PRAGMA foreign_keys must be ON",
				"synchronous = off":    "PRAGMA synchronous must be FULL",
				"synchronous = normal": "PRAGMA synchronous must be FULL",
				"trusted_schema = off": "unsafe use of virtual table",
			} {
				wantText(t, setting, run("pragma "+setting+"; "+begin+claim("43", "A")+end), want)
			}
			if !wal { // what cannot be left by a word
				for _, mode := range []string{"off", "memory"} {
					wantText(t, mode, run("pragma journal_mode = "+mode+"; "+begin+claim("43", "A")+end), "PRAGMA journal_mode must not be")
					// Without a journal there is no rollback, so the claim is refused.
					for _, s := range []string{
						"update invoices set amount = 9",
						"insert into invoices values ('N', 1, 'c1', 9)",
						"delete from invoices",
						"replace into invoices values ('A', 9, 'c1', 2)",
						"delete from customers",
						"update lines set v = 9",
						"replace into fence_high_water (resource, token) values ('invoices/B', 1)",
						"delete from fence_high_water",
					} {
						wantText(t, mode+" "+s, run("pragma journal_mode = "+mode+"; "+s), "TF00")
					}
					// The journal mode cannot change after a claim.
					wantText(t, mode, run("pragma journal_mode = delete; "+begin+claim("42", "B")+"pragma journal_mode = "+mode+"; update invoices set amount = 9 where id in ('A', 'B') order by id desc; commit"), "")
					wantText(t, mode, run("pragma journal_mode = delete; "+begin+claim("42", "B")+"pragma journal_mode = "+mode+"; update invoices set amount = 9; commit"), "TF002")
				}
			}
			// INSERT OR REPLACE would delete B's row without firing a trigger.
			off := "pragma recursive_triggers = off; "
			for _, s := range []string{
				"insert or replace into invoices values ('A', 9, 'c1', 2)",
				"update or replace invoices set number = 2 where id = 'A'",
				"insert into lines values ('A', 9, 9)",
			} {
				wantText(t, s, run(off+begin+claim("42", "A")+s+end), "PRAGMA recursive_triggers must be ON")
				wantText(t, s, run(begin+claim("42", "A")+off+s+end), "PRAGMA recursive_triggers must be ON")
			}
		})
	})
}

func TestDefaultCommandLineIsRefused(t *testing.T) {
	d := guarded(t, "delete")
	d.unchanged(func() {
		_, err := cli(t, d.file, begin+claim("42", "A")+"update invoices set amount = 9 where id = 'A'"+end+";")
		wantText(t, "claim", err, "TF005 fence: PRAGMA foreign_keys must be ON")
		_, err = cli(t, d.file, "update invoices set amount = 9;")
		wantText(t, "update", err, "TF005 fence: PRAGMA recursive_triggers must be ON")
		_, err = cli(t, d.file, "delete from invoices;")
		wantText(t, "delete", err, "TF002")
	})
}

func TestAttachedDatabaseNeedsItsOwnSettings(t *testing.T) {
	for _, w := range writers {
		t.Run(w.name, func(t *testing.T) {
			d := guarded(t, "delete")
			o := unguarded(t, "delete")
			run := func(script string) error {
				return w.run(o, "attach '"+d.file+"' as g; "+script)
			}
			write := "insert into g.fence_claim (resource, token) values ('invoices/A', 42); update g.invoices set amount = 7 where id = 'A'; delete from g.fence_claim; commit"
			d.unchanged(func() {
				wantText(t, "bare", run("update g.invoices set amount = 9 where id = 'A'; detach g"), "TF002")
				wantText(t, "off", run("pragma g.journal_mode = off; update g.invoices set amount = 9 where id = 'A'"), "TF002")
				wantText(t, "off", run("pragma g.journal_mode = off; "+begin+write), "PRAGMA journal_mode")
				wantText(t, "normal", run("pragma g.synchronous = normal; "+begin+write), "PRAGMA synchronous")
				// A table of the same name earlier in the search order does not hide the guard's.
				wantText(t, "shadow", run("create temp table fence_claim (resource, token); create temp table fence_high_water (resource, token); insert into fence_claim values ('invoices/A', 1); insert into fence_high_water values ('invoices/A', 1); update g.invoices set amount = 9 where id = 'A'"), "TF002")
			})
			if err := run("pragma g.synchronous = full; " + begin + write); err != nil {
				t.Error(err)
			}
			d.want("select amount from invoices where id = 'A'", "7")
		})
	}
}

// The error names the field, and nothing changes.
func TestInstallRefusesWhatItCannotGuard(t *testing.T) {
	d := unguarded(t, "delete")
	d.ok(`create view w as select * from invoices; create virtual table f using fts5(x);
		create table odd (_rowid_ text, v int);
		create table skips (id text); create trigger skip after insert on skips begin select raise( /* */ ignore); end;
		create table stops (id text); create trigger stop after insert on stops begin select raise(fail, 'no'); end;
		create table logs (id text); create trigger log after insert on logs begin insert or fail into lines values ('A', 1, 1); end;
		create table filters (id text); create trigger "the ""filter" before insert on filters begin select raise(ignore) where new.id is null; end;`)
	before := d.text("select count(*) from sqlite_schema")
	for _, c := range []struct{ table, resource, want string }{
		{"", "id", "table: must name"},
		{"invoices", " ", "resource: must be an SQL expression"},
		{"invoices", "id\x00", "resource: must not contain a NUL"},
		{"nowhere", "id", "there is no such table"},
		{"w", "id", "it is a view"},
		{"f", "x", "it is a virtual"},
		{"f_data", "id", "it is a shadow"},
		{"sqlite_schema", "name", "reserved"},
		{"Fence_high_water", "resource", "reserved"},
		{"odd", "v", "it has a column _rowid_"},
		{"skips", "id", "the trigger skip has RAISE(IGNORE)"},
		{"stops", "id", "the trigger stop has FAIL"},
		{"logs", "id", "the trigger log has FAIL"},
		{"invoices", "ident", "no such column: ident"},
		{"invoices", `"ident"`, "no such column"},
		{"invoices", "resource", "no such column: resource"},
		{"invoices", "rowid", "no such column: rowid"},
		{"invoices", "new.id", "no such column: new.id"},
		{"invoices", "fence_check.id", "prohibited in index expressions"},
		{"invoices", "random()", "non-deterministic functions prohibited"},
		{"invoices", "date('now')", "non-deterministic use of date()"},
		{"invoices", "date(amount, 'unixepoch', 'LocalTime')", "must not use 'localtime' or 'utc'"},
		{"invoices", "(select max(id) from invoices)", "subqueries prohibited"},
		{"invoices", "max(id)", "misuse of aggregate"},
		{"invoices", "?", "parameters prohibited"},
		{"invoices", "id, amount", ""},
		{"invoices", "id)); drop table lines; --", ""},
		{"invoices", "id /*", ""},
	} {
		_, err := sqlite.Install(t.Context(), d.db, sqlite.InstallOptions{Table: c.table, Resource: c.resource})
		wantText(t, c.table+" "+c.resource, err, c.want)
	}
	if after := d.text("select count(*) from sqlite_schema"); after != before {
		t.Errorf("%s objects, before %s", after, before)
	}
	// A BEFORE trigger that skips rows does no harm.
	d.install(sqlite.InstallOptions{Table: "filters", Resource: "id -- the name\n"})
	d.sound()
	// Unusual names are quoted correctly.
	d.ok(`create table "it's ""odd"" 100%" ("a ""key" text, " b" int, primary key ("a ""key", " b")) without rowid`)
	r := d.install(sqlite.InstallOptions{Table: `IT'S "odd" 100%`, Resource: `'x/' || "a ""key"`})
	if r.Installed != `it's "odd" 100%` {
		t.Errorf("installed %q", r.Installed)
	}
	d.fails(`insert into "it's ""odd"" 100%" values ('k', 1)`, "TF002")
	d.ok(begin + `insert into fence_claim (resource, token) values ('x/k', 1), ('x/it''s "x" {y} ;--', 1); insert into "it's ""odd"" 100%" values ('k', 1), ('it''s "x" {y} ;--', 2); update "it's ""odd"" 100%" set " b" = 3 where "a ""key" = 'k'` + end)
	d.sound()
}

// A user's table may have the name of a guard's table without the prefix fence_.
func TestTablesNamedLikeTheGuards(t *testing.T) {
	d := guarded(t, "delete")
	for _, name := range []string{"settings", "high_water", "never", "claim", "insert", "raise"} {
		d.ok("create table \"" + name + "\" (id text primary key)")
		d.install(sqlite.InstallOptions{Table: name, Resource: "'" + name + "/' || id"})
		d.sound()
	}
	d.install(guards[0])
	d.sound()
}

// In UTF-16, a name's bytes differ from the lease's.
func TestInstallRefusesUTF16(t *testing.T) {
	d := open(t, place(t, nil))
	d.ok("pragma encoding = 'UTF-16le'; create table invoices (id text, amount int)")
	_, err := sqlite.Install(t.Context(), d.db, guards[0])
	wantText(t, "install", err, "target: encoding is UTF-16le")
	plan, err := sqlite.Plan(guards[0])
	testkit.Must(t, err)
	_, err = cli(t, d.file, plan)
	wantText(t, "script", err, "PRAGMA encoding is UTF-8")
	d.want("select count(*) from sqlite_schema", "1")
}

func TestScriptDoesWhatInstallDoes(t *testing.T) {
	d := unguarded(t, "delete")
	plan, err := sqlite.Plan(guards[0])
	testkit.Must(t, err)
	for range 2 {
		if _, err := cli(t, d.file, plan); err != nil {
			t.Fatal(err)
		}
	}
	d.sound()
	before := d.text("select group_concat(sql) from (select sql from sqlite_schema order by name)")
	d.install(guards[0])
	d.want("select group_concat(sql) from (select sql from sqlite_schema order by name)", before)
	d.fails("update invoices set amount = 1", "TF002")

	// The script refuses what it cannot guard, and leaves nothing behind.
	d = unguarded(t, "delete")
	d.ok("create table odd (id text, _rowid_ int)")
	for _, o := range []sqlite.InstallOptions{
		guards[1], {Table: "odd", Resource: "id"}, {Table: "nowhere", Resource: "id"}, {Table: "invoices", Resource: "random()"},
		{Table: "invoices", Resource: "ident"},
	} {
		if plan, err = sqlite.Plan(o); err != nil {
			t.Fatal(err)
		}
		if _, err := cli(t, d.file, plan); err == nil {
			t.Errorf("%v: no error", o)
		}
		d.want("select count(*) from sqlite_schema where name like 'fence%'", "0")
	}
	if _, err := sqlite.Plan(sqlite.InstallOptions{Table: "x"}); err == nil || !strings.Contains(err.Error(), "resource") {
		t.Error(err)
	}
}

func TestReportModeCountsRows(t *testing.T) {
	d := guarded(t, "wal")
	o := guards[0]
	o.Mode = fence.Report
	d.install(o)
	reported := func(want int64) {
		t.Helper()
		s, err := sqlite.Status(t.Context(), d.db)
		testkit.Must(t, err)
		var got int64
		for _, r := range s.Reported {
			if r.Table != "invoices" || r.FirstAt.IsZero() || r.LastAt.Before(r.FirstAt) {
				t.Errorf("%+v", r)
			}
			got += r.Rows
		}
		if got != want {
			t.Errorf("%d rows are counted, want %d", got, want)
		}
	}
	reported(0)
	d.ok("insert into invoices (id) values ('N')")
	d.ok("update invoices set amount = 1 where id = 'A'") // counted before and after the change
	d.ok("delete from invoices where id = 'N'")
	reported(4)
	if _, err := cli(t, d.file, "replace into invoices (id) values ('N')"); err != nil { // with SQLite's defaults
		t.Error(err)
	}
	reported(5)
	// The token is current, but the connection's settings would be refused.
	if _, err := cli(t, d.file, "pragma foreign_keys = on; "+begin+claim("42", "M")+"insert into invoices (id) values ('M'); delete from invoices where id = 'M'"+end); err != nil {
		t.Error(err)
	}
	reported(6)
	d.install(o) // again: the counts stay
	reported(6)
	d.install(guards[0])
	reported(0)
}
