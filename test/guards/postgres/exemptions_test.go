package postgres_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
)

// shared returns options with all three exemptions.
func shared(table string, columns ...string) postgres.InstallOptions {
	return postgres.InstallOptions{Table: table, Resource: "'invoices/' || id", LockTimeout: long,
		Columns: columns, AllowInsert: true, Maintainers: []string{"tabowner"}}
}

// owned returns an unguarded database that tabowner administers, so its guards have no event triggers.
func owned(t testing.TB) *database {
	d := unguarded(t)
	d.exec("grant create on database " + d.name + " to tabowner")
	d.admin = d.as("tabowner").conn
	return d
}

func TestColumnsAreComparedByFinalValue(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec(`create extension citext;
		create table docs (id text, n numeric, b jsonb, j json, "Odd, ""%s" citext, loop text, note text, raw int,
			twice int generated always as (raw * 2) stored);
		insert into docs values ('A', 1.50, '{"a": 1.10}', '{}', 'paid', repeat('long', 100000), '', null);
		create function adjust() returns trigger language plpgsql as $$ begin
			if new.note = 'change' then new.n = 9; elsif new.note = 'undo' then new.n = old.n; end if;
			return new; end $$;
		create trigger zz before update on docs for each row execute function adjust();
		alter table docs enable always trigger zz; grant all on docs to app`)
	o := shared("docs", "N", `"b"`, "j", `Odd, "%s`, "loop", "twice", "n")
	o.Resource = "'invoices/' || upper(id)"
	want := []string{"n", "b", "j", `Odd, "%s`, "loop", "twice"}
	if got := d.install(t, o).Tables[0].Columns; !slices.Equal(got, want) {
		t.Errorf("columns %q, want %q", got, want)
	}
	app := d.app()
	for _, set := range []string{
		"note = 'x'", "n = 1.5", `b = '{"a":1.1}'`, "j = '{}'", "loop = loop || ''", "raw = null", "id = 'a'",
		"n = 7, note = 'undo'",
	} {
		app.ok("begin; update docs set " + set + "; rollback")
	}
	for _, set := range []string{
		"n = 2", "n = null", "b = '{}'", "j = '[]'", `"Odd, ""%s" = 'PAID'`, "loop = loop || 'x'", "raw = 1",
		"note = 'change'", "id = 'a', n = 2",
	} {
		app.fails("update docs set "+set, "TF002")
		app.fails("set local session_replication_role = replica; update docs set "+set, "TF002")
		app.ok("begin; " + enter(42) + "update docs set " + set + "; rollback")
	}
	app.fails(enter(42)+"update docs set id = 'B'", "TF002")
	app.fails("delete from docs", "TF002")

	_, err := postgres.Install(t.Context(), d.admin, shared("docs", "nope"))
	wantText(t, fmt.Sprint(err, hint.Of(err)), "has no column nope", "Its columns are: id, n, b")

	d.install(t, postgres.InstallOptions{Table: "docs", Resource: "id"}) // removes the exemptions
	app.fails("update docs set note = 'x'", "TF002")
	app.fails("insert into docs values ('new')", "TF002")
	d.as("postgres").fails("select fence.maintenance('x')", "42501")
	d.wantSound(fence.LevelEnforced)
}

func TestExemptionsCoverPartitionsAndSurviveADump(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	owner := d.as("tabowner")
	owner.ok("alter table parts add gone int, add status text; alter table parts drop gone")
	d.install(t, shared("parts", "status"))
	owner.ok(`create table parts_3 (status text, v int, y int not null, id text not null);
		insert into parts_3 values ('new', 0, 3, 'A')`)
	const attach = "alter table parts attach partition parts_3 for values in (3)"
	owner.fails(attach, "TF005")
	owner.ok("select fence.maintenance('load'); " + attach)

	restored := newDatabase(t, "")
	server.Run(t, "sh", "-c", "pg_dump -U tabowner "+d.name+" | psql -Xq1 -v ON_ERROR_STOP=1 "+restored.name)
	for _, d := range []*database{d, restored} {
		d.wantSound(fence.LevelEnforced)
		owner := d.as("tabowner")
		owner.ok("update parts set v = 5; insert into parts values ('N', 3)")
		owner.fails("update parts_3 set status = 'paid'", "TF002")
		owner.fails("update parts set y = 1 where y = 3", "TF002") // a DELETE and an INSERT
		owner.ok("select fence.maintenance('fix'); update parts_3 set status = 'paid'; truncate parts_1")
		for _, sql := range []string{
			"alter table parts rename status to state", "alter table parts drop status cascade",
			"alter table parts drop status, add status text", "alter table parts_3 disable trigger fence_update",
			"drop trigger fence_update on parts",
		} {
			owner.fails("select fence.maintenance('fix'); "+sql, "TF006")
		}
	}
	testkit.Must(t, postgres.Uninstall(t.Context(), d.admin, "parts", false))
	owner.ok("update parts set status = 'free'")
	d.want("select count(*)::text from pg_proc where proname like 'guard%changed'", "0")
}

func TestLostColumnIsNoticedWithoutEventTriggers(t *testing.T) {
	t.Parallel()
	d := owned(t)
	d.install(t, shared("invoices", "amount", "customer"))
	app := d.app()
	app.ok("update invoices set note = 'x'")
	wantBroken := func() {
		t.Helper()
		if r := d.wantSound(fence.LevelNone); !finds(r, fence.Broken, "public.invoices", "guarded column") {
			t.Errorf("findings %v", r.Findings)
		}
	}
	d.exec("alter table invoices rename amount to total")
	app.fails("update invoices set total = 1", "TF006")
	wantBroken()
	d.exec("alter table invoices add amount int")
	app.fails("update invoices set total = 1", "TF006")
	wantBroken()

	d.install(t, shared("invoices", "total", "customer"))
	app.ok("update invoices set amount = 1")
	d.exec("alter table invoices drop customer cascade")
	app.fails("update invoices set total = 1", "TF006")
	wantBroken()
}

func TestReplacedColumnStopsUpdatesUntilReinstalled(t *testing.T) {
	t.Parallel()
	const replace = "alter table parts rename v to old_v; alter table parts add v int"
	d := owned(t)
	d.install(t, shared("parts", "v"))
	restored := newDatabase(t, "")
	server.Run(t, "sh", "-c", "pg_dump "+d.name+" | psql -Xq1 -v ON_ERROR_STOP=1 "+restored.name)
	restored.admin = restored.as("tabowner").conn

	early := d.app()
	early.ok("begin isolation level repeatable read; select 1")
	d.exec(replace)
	early.fails("update parts set old_v = 7", "TF006")
	restored.app().ok("update parts set v = v")
	restored.exec(replace)

	for _, d := range []*database{d, restored} {
		app := d.app()
		app.fails("update parts set old_v = 7", "TF006")
		d.wantSound(fence.LevelNone)
		d.install(t, shared("parts", "v"))
		app.ok("update parts set old_v = 7")
		app.fails("update parts set v = 7", "TF002")
	}
}

func TestInsertWithoutATokenRacesWithTheFirstClaim(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.install(t, shared("parts"))
	inserter, holder := d.app(), d.app()
	n := 0
	fresh := func() (insert, claim string) {
		n++
		return fmt.Sprintf("insert into parts values ('%d', 1); ", n),
			fmt.Sprintf("select fence.enter('invoices/%d', 42); ", n)
	}
	for _, level := range levels {
		begin, rejected := "begin isolation level "+level+"; ", "40001"
		if level == "read committed" {
			rejected = "TF002"
		}

		// The claim waits for an open insert, even one that repeats a rolled-back savepoint.
		insert, claim := fresh()
		inserter.ok(begin + "savepoint s; " + insert + "rollback to s; " + insert)
		_, unrelated := fresh()
		holder.ok(unrelated)
		waiting := holder.start(claim).blocked()
		inserter.ok(insert + "commit")
		waiting.ok()
		inserter.fails(begin+insert, "TF002")

		// The insert waits for an open claim.
		for end, want := range map[string]string{"commit": rejected, "rollback": ""} {
			insert, claim = fresh()
			holder.ok("begin; " + claim)
			waiting = inserter.start(begin + insert).blocked()
			holder.ok(end)
			wantState(t, level+", "+end, waiting.ends(), want)
			inserter.ok("rollback")
		}

		// A snapshot from before the claim does not hide it.
		insert, claim = fresh()
		inserter.ok(begin + "select from parts")
		holder.ok(claim)
		inserter.fails(insert, rejected)

		// One transaction can create a resource and claim it.
		insert, claim = fresh()
		inserter.ok(begin + insert + claim + insert + "commit")
	}

	// A bulk load leaves no marks, takes no lock per row, and works after every mark was raised.
	d.exec("select fence.raise(null, 100)")
	inserter.ok("begin; insert into parts select 'bulk' || g % 1000, 1 from generate_series(1, 3000) g")
	d.want("select (count(*) < 50)::text from pg_locks where pid = "+itoa(inserter.conn.PgConn().PID()), "true")
	inserter.ok("commit")
	d.want("select count(*)::text from fence.high_water where resource like '%bulk%'", "0")
	inserter.fails("insert into parts values (repeat('x', 600), 1)", "TF002")
}

func TestInsertWithoutATokenReplicatesNoMark(t *testing.T) {
	t.Parallel()
	from, to := guarded(t), guarded(t)
	from.install(t, shared("invoices"))
	from.exec("create publication p for all tables")
	to.subscribe(from, false)
	from.as("tabowner").ok("insert into invoices values ('N', 1); select fence.maintenance('fix'); " + set(7))
	to.until("select sum(amount)::text from invoices", "8")
	to.wantMark("invoices/N", "")
}

func TestMaintenanceIsLimitedAndRecorded(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	group, member := "fixers_"+d.name, "fixer_"+d.name
	d.exec("create role " + group + "; create role " + member + " login in role " + group)
	o := guards[0]
	o.Maintainers = []string{group}
	d.install(t, o)
	fixer, app := d.as(member), d.app()
	app.ok(enter(42))
	const begin = "begin; select fence.maintenance('ticket 7'); "

	fixer.fails(begin+set(1), "42501") // it grants no permission on the table
	d.exec("grant select, update on invoices, lines to " + group)
	fixer.fails(begin+enter(43), "42501")
	fixer.fails(begin+"delete from fence.maintenance_log", "42501")
	fixer.fails(begin+"update lines set v = 1", "TF002")
	fixer.fails("begin; savepoint s; select fence.maintenance('x'); rollback to s; "+set(1), "TF002")
	for _, reason := range []string{"null", "''", "' '", "repeat('x', 1001)"} {
		fixer.fails("select fence.maintenance("+reason+")", "TF004")
	}
	d.as("tabowner").fails(begin, "42501")
	d.as("postgres").fails("set role app; "+begin, "42501")

	fixer.ok(begin + "select fence.maintenance('ticket 7'); " + set(1))
	app.ok("select from invoices; select fence.enter('invoices/B', 1); update invoices set amount = 2 where id = 'B'")
	app.fails("update invoices set amount = 3 where id = 'B'", "TF002")
	fixer.ok("commit")
	fixer.fails(set(2), "TF002")
	d.wantMark("invoices/A", "42")

	s, err := postgres.Status(t.Context(), d.admin)
	if err != nil || len(s.Maintenance) != 1 {
		t.Fatalf("%+v, %v", s.Maintenance, err)
	}
	if m := s.Maintenance[0]; m.Role != member || m.Reason != "ticket 7" || m.At.IsZero() {
		t.Errorf("%+v", m)
	}

	o.Maintainers = []string{"public"}
	_, err = postgres.Install(t.Context(), d.admin, o)
	if err == nil || !strings.Contains(err.Error(), `maintainer role "public" does not exist`) {
		t.Errorf("every role as a maintainer: %v", err)
	}
}
