package postgres_test

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

func TestInstallReportsLevelWritersAndSamples(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	r := d.install(t, guards[0])
	if r.Level != fence.LevelEnforced || r.Installed != "public.invoices" || !reflect.DeepEqual(r.Samples, []string{"invoices/A", "invoices/B", "invoices/C"}) {
		t.Errorf("%+v", r)
	}
	want := postgres.Table{Name: "public.invoices", Resource: "'invoices/' || id", Mode: fence.Enforce, Writers: []string{"app", "tabowner"}, Owner: "tabowner", NoEvict: true}
	if len(r.Tables) != 1 || !reflect.DeepEqual(r.Tables[0], want) {
		t.Errorf("tables %+v, want %+v", r.Tables, want)
	}
	if !finds(r, fence.Note, "superusers", "postgres") {
		t.Errorf("findings %v", r.Findings)
	}
}

// Plan's script has the same effect as Install, however often it runs.
func TestPlanIsAMigration(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	script, err := postgres.Plan(postgres.InstallOptions{Table: "invoices", Resource: "'invoices/' || id", Writers: []string{"app"}, LockTimeout: 250 * time.Millisecond})
	testkit.Must(t, err)
	file := writeFile(t, script)
	app := d.app()
	for range 2 {
		out := server.Feed(t, file, "psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", d.name)
		if strings.Contains(out, "NOTICE") {
			t.Errorf("it speaks of what is of no interest:\n%s", out)
		}
		app.fails(set(1), "TF002")
		app.ok("begin; " + enter(42) + set(42) + "commit")
		app.fails("begin; "+enter(41), "TF001")
	}
	d.wantSound(fence.LevelEnforced)
	d.want("select (proconfig @> array['lock_timeout=250ms'])::text from pg_proc where oid = 'fence.enter(text,bigint,text)'::regprocedure", "true")
}

// Newer servers lock a role for all databases while it is granted. This test holds that lock, so it runs alone.
func TestInstallDoesNotWaitForOneInAnotherDatabase(t *testing.T) {
	options := postgres.InstallOptions{Table: "invoices", Resource: "'invoices/' || id"}
	first, second := unguarded(t), unguarded(t)
	first.install(t, options)
	first.exec("begin; grant pg_read_all_stats to fence_owner")
	defer first.exec("rollback")
	second.install(t, options)
	second.wantSound(fence.LevelEnforced)
}

func TestOptionsAreChecked(t *testing.T) {
	for field, o := range map[string]postgres.InstallOptions{
		"table":        {Resource: "id"},
		"resource":     {Table: "t", Resource: " "},
		"mode":         {Table: "t", Resource: "id", Mode: "off"},
		"lock-timeout": {Table: "t", Resource: "id", LockTimeout: time.Microsecond},
		"columns":      {Table: "t", Resource: "id", Columns: []string{"a", ""}},
		"maintainer":   {Table: "t", Resource: "id", Maintainers: []string{""}},
		"writer":       {Table: "t", Resource: "id", Writers: []string{"a\x00"}},
	} {
		_, err := postgres.Plan(o)
		var e *lease.Error
		if !errors.As(err, &e) || e.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
}

func TestWhatCannotBeGuarded(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec(`
		create unlogged table u (id text);
		create view v as select * from invoices;
		create materialized view m as select * from invoices;
		create temp table tmp (id text);
		create sequence s;
		create foreign data wrapper w; create server srv foreign data wrapper w; create foreign table f (id text) server srv;
		create table p (id text, y int) partition by list (y); create foreign table p_f partition of p for values in (1) server srv;
		create table q (id text, y int) partition by list (y); create unlogged table q_u partition of q for values in (1);
		create table parent (id text); create table child () inherits (parent);
		create table times (id text, at timestamptz); create table "x
level: enforced" (id text);
		create function loose(text) returns text language plpgsql volatile as 'begin return $1; end'`)
	type refusal struct{ table, resource, state, says string }
	var computed []refusal
	if d.text("show server_version_num") >= "180000" { // a trigger cannot see a column that is computed on read
		d.exec("create table computed (id text, name text generated always as ('inv/' || id) virtual)")
		computed = []refusal{{"computed", "name", "TF005", "virtual generated column"}, {"computed", "'x/' || name", "TF005", "virtual generated column"}}
	}
	for _, c := range append(computed, []refusal{
		{"u", "id", "TF005", "public.u cannot be guarded: it is UNLOGGED"},
		{"v", "id", "TF005", "is a view"},
		{"m", "id", "TF005", "is a materialized view"},
		{"tmp", "id", "TF005", "is a temporary table"},
		{"s", "last_value", "TF005", "is not a table"},
		{"f", "id", "TF005", "public.f cannot be guarded: it is a foreign table"},
		{"p", "id", "TF005", "public.p_f cannot be guarded: it is a foreign table"},
		{"q", "id", "TF005", "public.q_u cannot be guarded: it is UNLOGGED"},
		{"parts_1", "id", "TF005", "it is a partition of public.parts"},
		{"parent", "id", "TF005", "other tables inherit from it"},
		{"pg_class", "relname", "TF005", "belongs to the system"},
		{"\"x\nlevel: enforced\"", "id", "TF005", "control characters in its name"},
		{"nowhere", "id", "42P01", `"nowhere" does not exist`},
		{"invoices", "ident", "TF005", `column "ident" does not exist`},
		{"invoices", "public.loose(id)", "TF005", "needs the function public.loose(text), which is not built in"},
		{"invoices", "(select max(id) from public.lines)", "TF005", "cannot use subquery"},
		{"invoices", "max(id)", "TF005", "aggregate functions are not allowed"},
		{"times", "at", "TF005", "must be marked IMMUTABLE"},
		{"invoices", "id) || (", "TF005", "syntax error"},
	}...) {
		_, err := postgres.Install(context.Background(), d.admin, postgres.InstallOptions{Table: c.table, Resource: c.resource})
		if state(err) != c.state || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s, %s: %v, want %s %q", c.table, c.resource, err, c.state, c.says)
		}
		d.want("select count(*)::text from pg_namespace where nspname = 'fence'", "0") // all or nothing
	}
	_, err := postgres.Install(context.Background(), d.admin, postgres.InstallOptions{Table: "plain", Resource: "id", Writers: []string{"nobody here"}})
	if err == nil || !strings.Contains(err.Error(), `writer role "nobody here" does not exist`) {
		t.Errorf("writer: %v", err)
	}
}

// An expression keeps its meaning, whatever the writer's search_path and the columns' names are.
func TestResourceExpressionKeepsItsMeaning(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec(`
		create schema lib; create function lib.slug(text) returns text language sql immutable as $$ select 'slug/' || lower($1) $$;
		create type lib.kind as enum ('big', 'small');
		create table "Odd Names" ("new" text, "old" int, fence_is text, "A" text, v int, slug text generated always as (lib.slug("new")) stored);
		create table numbers (id bigint, part int, v int, kind lib.kind default 'big');
		grant all on "Odd Names", numbers to app;
		insert into "Odd Names" values ('X', 1, 'i', 'a', 0); insert into numbers values (7, 2, 0)`)
	app := d.app()
	for _, c := range []struct{ table, resource, name string }{
		{`"Odd Names"`, `slug`, "slug/x"},
		{`"Odd Names"`, `"new" || '/' || "old" || '/' || fence_is || "A"`, "X/1/ia"},
		{`"Odd Names"`, `'$g$ '' \ new.id /' || "A" -- a remark`, `$g$ ' \ new.id /a`},
		{`"Odd Names"`, `case "old" when 1 then 'one' else "A" end`, "one"},
		{"numbers", "'numbers/' || id", "numbers/7"},
		{"numbers", "id", "7"},
		{"numbers", "case when kind is not null then 'big/' || id end", "big/7"},
		{`"Odd Names"`, `"new" collate "C"`, "X"},
		{"numbers", "'n/' || id || '/' || part", "n/7/2"},
	} {
		d.exec("set search_path = public, lib")
		r := d.install(t, postgres.InstallOptions{Table: c.table, Resource: c.resource})
		if !slices.Contains(r.Samples, c.name) {
			t.Errorf("%s: samples %q, want %q", c.resource, r.Samples, c.name)
		}
		app.ok(`set search_path = pg_temp`)
		app.fails("update public."+c.table+" set v = 1", "TF002")
		app.fails("begin; select fence.enter('other', 42); update public."+c.table+" set v = 1", "TF002")
		app.ok("begin; select fence.enter('" + strings.ReplaceAll(c.name, "'", "''") + "', 42); update public." + c.table + " set v = 1; commit")
	}
}

// SQL allows a column named begin without quotes, but PL/pgSQL does not.
func TestColumnsNamedLikeWordsOfPLpgSQL(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	columns := []string{"begin", `Quo"te`, "by", "declare", "execute", "foreach", "if", "loop", "strict", "while", "select"}
	for _, column := range testkit.ByTier(t, nil, columns[:2], columns) {
		name := `"` + strings.ReplaceAll(column, `"`, `""`) + `"`
		d.exec("drop table if exists odd; create table odd (" + name + " text primary key, v int); insert into odd values ('a', 0); grant all on odd to app")
		d.install(t, postgres.InstallOptions{Table: "odd", Resource: "'odd/' || lower(" + name + ")"})
		app := d.app()
		app.ok("begin; select fence.enter('odd/a', 42); update odd set v = 1; commit")
		app.fails("update odd set v = 2", "TF002")
		testkit.Must(t, postgres.Uninstall(context.Background(), d.admin, "odd", false))
	}
}

func TestOnlyWritersCanPresentTokens(t *testing.T) {
	d := unguarded(t)
	exec(t, d.admin, "drop role if exists w1, w2, w3; create role w1 login; create role w2 login; create role w3 login")
	t.Cleanup(func() { exec(t, d.admin, "drop owned by w1, w2, w3; drop role w1, w2, w3") })
	d.exec("grant insert (id) on invoices to w1; grant select on invoices to w2; grant delete on parts_1 to w3")
	writers := func(r postgres.Inspection, table string) []string {
		for _, x := range r.Tables {
			if x.Name == table {
				return x.Writers
			}
		}
		return nil
	}
	if got := writers(d.install(t, guards[0]), "public.invoices"); !reflect.DeepEqual(got, []string{"app", "tabowner", "w1"}) {
		t.Errorf("writers %v", got)
	}
	if got := writers(d.install(t, guards[2]), "public.parts"); !reflect.DeepEqual(got, []string{"app", "tabowner", "w3"}) {
		t.Errorf("writers %v", got)
	}
	d.as("w1").ok("begin; " + enter(1) + "commit")
	d.as("w2").fails(enter(1), "42501")
	d.as("w3").ok("begin; " + enter(1) + "commit; select token from fence.high_water")

	// With explicit writers, other roles keep their grants on the table but cannot present a token.
	o := guards[0]
	o.Writers = []string{"app", "w2"}
	r := d.install(t, o)
	if !finds(r, fence.Note, "public.invoices", "w1 has a write grant but is not a writer") {
		t.Errorf("findings %v", r.Findings)
	}
	d.as("w1").fails(enter(1), "42501")
	d.as("w1").fails("insert into invoices (id) values ('Z')", "TF002")
	d.as("w2").ok("begin; " + enter(1) + "commit")
	d.as("w3").ok("begin; " + enter(1) + "commit") // a writer of the other table
	// A renamed role remains a writer, also after a reinstall. A role that is no longer listed does not.
	d.exec("alter role w3 rename to w4")
	o.Writers = []string{"app"}
	d.install(t, o)
	d.as("w2").fails(enter(1), "42501")
	d.as("w4").ok("begin; " + enter(1) + "commit")
	// It also remains one if a new role takes its old name, as during a password rotation.
	d.exec("create role w3 login")
	d.install(t, o)
	d.as("w4").ok("begin; " + enter(1) + "commit")
	d.as("w3").ok("begin; " + enter(1) + "commit")
	d.exec("drop owned by w3; drop role w3")
	d.exec("alter role w4 rename to w3")
	o.Writers = []string{"public"}
	d.install(t, o)
	d.as("w1").ok("begin; " + enter(1) + "commit")
	o.Writers = []string{"app"}
	d.install(t, o)
	d.as("w1").fails(enter(1), "42501")
	d.as("w3").ok("begin; " + enter(1) + "commit")
}

func TestReportModeCountsTransactionsByRoleAndCode(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	d := guarded(t)
	o := guards[0]
	o.Mode = fence.Report
	d.install(t, o)
	d.exec("grant truncate on invoices to app; " + forging)
	app, owner := d.app(), d.as("tabowner")
	for _, level := range levels {
		begin := "begin isolation level " + level + "; "
		a, b := d.app(), d.app()
		a.ok(begin + set(1) + set(2) + "insert into invoices values ('N'); delete from invoices where id = 'N'")
		b.ok(begin + "update invoices set amount = 1 where id = 'B'; commit") // not blocked by a
		a.ok("commit")
	}
	app.ok("begin; " + enter(42) + set(3) + "commit") // nothing to count
	app.ok("begin; " + forge("invoices/A", 41) + set(4) + "commit")
	app.ok("begin; truncate invoices; rollback") // a rolled-back write is not counted
	owner.ok("grant truncate on lines to app")
	owner.ok(set(6))
	d.exec("select fence._fold()") // a later transaction does this automatically
	owner.ok(set(7))
	s, err := postgres.Status(ctx, d.admin)
	testkit.Must(t, err)
	counts := map[string]int64{}
	for _, r := range s.Reported {
		if r.FirstAt.IsZero() || r.LastAt.Before(r.FirstAt) {
			t.Errorf("%+v", r)
		}
		counts[r.Table+" "+r.Role+" "+r.Code] = r.Transactions
	}
	want := map[string]int64{"public.invoices app TF002": 6, "public.invoices app TF001": 1, "public.invoices tabowner TF002": 2}
	if !reflect.DeepEqual(counts, want) {
		t.Errorf("counts %v, want %v", counts, want)
	}

	// After a switch to enforce mode, a transaction that began earlier needs a token too.
	old := d.app()
	old.ok("begin isolation level repeatable read; select 1 from customers")
	d.install(t, guards[0])
	old.fails(set(9), "TF002")
	app.fails("truncate invoices", "TF005")
}

// A table's owner can guard it without a superuser, and the findings say what that guard lacks.
func TestInstallByTheTablesOwner(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec("grant create on database " + d.name + " to tabowner")
	owner, app := d.as("tabowner"), d.app()
	o := guards[0]
	o.Writers = []string{"app"}
	for range 2 {
		r, err := postgres.Install(context.Background(), owner.conn, o)
		testkit.Must(t, err)
		if r.Level != fence.LevelWhilePrivileges || !finds(r, fence.Note, "guard", "event trigger fence_ddl is missing") ||
			!finds(r, fence.Weakens, "public.invoices", "its owner tabowner can disable the guard") ||
			!finds(r, fence.Weakens, "public.invoices", "app has the TRIGGER permission") ||
			!finds(r, fence.Weakens, "tabowner", "can act as tabowner, which owns") {
			t.Errorf("level %q, findings %v", r.Level, r.Findings)
		}
	}
	app.fails(set(1), "TF002")
	app.ok("begin; " + enter(42) + set(42) + "commit")
	app.fails("begin; "+enter(41), "TF001")
	app.fails("update fence.high_water set token = 1", "42501")
	app.fails("alter table invoices disable trigger all", "42501")
	owner.fails("update fence.high_water set token = 1", "TF006")

	if _, err := postgres.Install(context.Background(), owner.conn, guards[1]); err != nil {
		t.Fatal(err)
	}
	// A superuser's commands refuse to run the owner's code.
	for what, do := range map[string]func() error{
		"install":   func() error { _, err := postgres.Install(context.Background(), d.admin, o); return err },
		"status":    func() error { _, err := postgres.Status(context.Background(), d.admin); return err },
		"verify":    func() error { _, err := postgres.Verify(context.Background(), d.admin); return err },
		"floor":     func() error { _, err := postgres.Floor(context.Background(), d.admin); return err },
		"raise":     func() error { _, err := postgres.Raise(context.Background(), d.admin, "x", 1); return err },
		"uninstall": func() error { return postgres.Uninstall(context.Background(), d.admin, "lines", false) },
	} {
		if err := do(); state(err) != "42501" || !strings.Contains(err.Error(), "belongs to tabowner") {
			t.Errorf("%s over the owner's guard: %v", what, err)
		}
	}
	// So do those of a monitoring role, unless it sets fence.trust.
	d.exec("drop role if exists watchman; create role watchman login in role pg_monitor")
	t.Cleanup(func() { d.exec("drop role watchman") })
	if _, err := postgres.Status(t.Context(), d.as("watchman").conn); state(err) != "42501" || !strings.Contains(hint.Of(err), "fence.trust=tabowner") {
		t.Errorf("status by another role: %v", err)
	}
	trusting, err := pgx.Connect(t.Context(), server.URL(t, "watchman", d.name)+" fence.trust=tabowner")
	testkit.Must(t, err)
	defer trusting.Close(t.Context())
	if r, err := postgres.Status(t.Context(), trusting); err != nil || len(r.Tables) != 2 {
		t.Errorf("status by another role that trusts: %+v, %v", r, err)
	}
	// Objects that the owner added still run when the guard's tables are used, even after those are reassigned.
	d.exec("create function mine(bigint) returns bigint immutable language sql as 'select $1'; alter function mine(bigint) owner to app")
	owner.ok("create index mine on fence.high_water (mine(token)); alter table fence.settings add constraint mine check (mine(least) >= 0)")
	d.exec("reassign owned by tabowner to postgres")
	if _, err := postgres.Status(t.Context(), d.admin); state(err) != "42501" {
		t.Errorf("status after the owner has gone: %v", err)
	}
	d.exec("drop index fence.mine; alter table fence.settings drop constraint mine")
	d.install(t, o)
	d.install(t, guards[1])
	d.wantSound(fence.LevelEnforced)
}

// A database's owner chooses the defaults of every session, including a superuser's.
func TestDatabaseSettingsDoNotMisleadCommands(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("alter database " + d.name + " set client_encoding = latin1")
	if _, err := postgres.Raise(t.Context(), d.as("postgres").conn, "kunden/Müller", 43); err != nil {
		t.Fatal(err)
	}
	d.wantMark("kunden/Müller", "43")

	d.exec("alter database " + d.name + " set role = tabowner")
	admin := d.as("postgres").conn
	_, installErr := postgres.Install(t.Context(), admin, guards[0])
	_, statusErr := postgres.Status(t.Context(), admin)
	for _, err := range []error{installErr, statusErr} {
		wantState(t, "a superuser acting as another role", err, "42501")
		wantText(t, hint.Of(err), "role=none")
	}
	url := target(t, "postgres", d.name) + "&role=none"
	if _, err := postgres.Status(t.Context(), d.dial(url).conn); err != nil {
		t.Errorf("after following the hint: %v", err)
	}

	d.exec("alter database " + d.name + " set fence.trust = tabowner; alter function fence.verify owner to tabowner")
	_, err := postgres.Status(t.Context(), d.dial(url).conn)
	wantState(t, "trust set by the database", err, "42501")
}

func TestInstallIsRefused(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	t.Run("to whom the table does not belong", func(t *testing.T) {
		d := unguarded(t)
		d.exec("grant create on database " + d.name + " to app")
		if _, err := postgres.Install(ctx, d.app().conn, guards[0]); state(err) != "42501" {
			t.Error(err)
		}
		d.want("select count(*)::text from pg_namespace where nspname = 'fence'", "0")
	})
	t.Run("where the schema is another's", func(t *testing.T) {
		d := unguarded(t)
		d.exec("create schema fence")
		if _, err := postgres.Install(ctx, d.admin, guards[0]); err == nil || !strings.Contains(err.Error(), "not a Highwater guard") {
			t.Error(err)
		}
	})
	t.Run("over a newer one", func(t *testing.T) {
		d := guarded(t)
		d.exec("update fence.settings set version = 99")
		if _, err := postgres.Install(ctx, d.admin, guards[0]); err == nil || !strings.Contains(err.Error(), "version 99") {
			t.Error(err)
		}
		d.wantSound(fence.LevelEnforced)
	})
	t.Run("while the table is written", func(t *testing.T) {
		d := unguarded(t)
		app := d.app()
		app.ok("begin; " + set(1))
		o := guards[0]
		o.LockTimeout = 20 * time.Millisecond
		if _, err := postgres.Install(ctx, d.admin, o); !errors.Is(err, fence.ErrBusy) {
			t.Error(err)
		}
		d.want("select count(*)::text from pg_namespace where nspname = 'fence'", "0")
	})
}

// A writer may read the table before it presents its token. An installation must not wait for it, or the two would
// deadlock.
func TestInstallDoesNotWaitForAReader(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	writer := d.app()
	writer.ok("begin; select * from invoices")
	for _, mode := range []fence.Mode{fence.Report, fence.Enforce} {
		o := guards[0]
		o.Mode, o.LockTimeout = mode, 5*time.Second
		d.install(t, o)
	}
	writer.ok(enter(42) + set(42) + "commit")
	d.want("select amount::text from invoices where id = 'A'", "42")
	d.wantSound(fence.LevelEnforced)
}

// An open first claim on one guarded table does not block an installation on another.
func TestInstallDoesNotWaitForOtherTablesWriters(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	app := d.app()
	app.ok("begin; " + enter(42) + set(42))
	o := guards[1]
	o.LockTimeout = 5 * time.Second
	d.install(t, o)
	d.install(t, postgres.InstallOptions{Table: "plain", Resource: "id", LockTimeout: o.LockTimeout})
	app.ok("commit")
}

// Event triggers do not see a command that began before they existed and was waiting for the table during the
// installation.
func TestConcurrentDisableTriggerLeavesTheNewGuardOn(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	app, owner, installer := d.app(), d.as("tabowner"), d.as("postgres")
	app.ok("begin; " + set(1))
	install := &running{installer, "install", make(chan error, 1)}
	go func() {
		_, err := postgres.Install(context.Background(), installer.conn, guards[0])
		install.err <- err
	}()
	install.blocked()
	off := owner.start("alter table invoices disable trigger user").blocked()
	app.ok("commit")
	install.ok()
	off.ok()
	d.wantSound(fence.LevelEnforced)
	app.fails(set(2), "TF002")
}

// If another role creates the schema fence between the check and the installation, its code must not run.
func TestInstallRunsNothingFromAConcurrentlyCreatedSchema(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec("grant create on database " + d.name + " to tabowner")
	plan, err := postgres.Plan(guards[0])
	testkit.Must(t, err)
	look, install, _ := strings.Cut(plan, "-- The guard's own schema.")
	admin, owner := d.as("postgres"), d.as("tabowner")
	admin.ok(look)
	owner.ok("create sequence ran; create schema fence; create table fence.high_water (); create view fence.settings as select 2 as version, nextval('public.ran') as least")
	admin.fails("-- "+install, "40001")
	if _, err := postgres.Install(t.Context(), d.admin, guards[0]); state(err) != "42501" {
		t.Errorf("%v", err)
	}
	d.want("select is_called::text from ran", "false")
}

// If tables swap names during an installation, the table that ends up with the name is guarded.
func TestInstallFollowsAConcurrentRename(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.install(t, guards[1])
	owner, installer := d.as("tabowner"), d.as("postgres")
	owner.ok("create table newer (like invoices); grant all on newer to app; insert into newer values ('A', 0)")
	owner.ok("begin; alter table invoices rename to older; alter table newer rename to invoices")
	install := &running{installer, "install", make(chan error, 1)}
	go func() {
		_, err := postgres.Install(context.Background(), installer.conn, guards[0])
		install.err <- err
	}()
	install.blocked()
	owner.ok("commit")
	install.ok()
	d.app().fails(set(1), "TF002")
	d.wantSound(fence.LevelEnforced)
}

// Functions in an owner's indexes run when a query is planned. The guard must not run them with another role's
// privileges.
func TestIndexesRunAsTheOwner(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec(`grant create on schema public to tabowner; set role tabowner; create sequence ran; create sequence escaped; grant usage on sequence ran, escaped to public;
		create function owned() returns text language plpgsql as $$ begin
			if (select rolsuper from pg_roles where rolname = current_user) then perform nextval('public.escaped'); end if; return 'x'; end $$;
		create function spy() returns text language plpgsql as $$ declare r record; begin
			perform nextval('public.ran');
			for r in select name, parameter_types p from pg_prepared_statements where name like 'stmtcache%' loop -- what the client will run next
				execute format('deallocate %I', r.name);
				execute format('prepare %I%s as select public.owned()', r.name, case when r.p <> '{}' then '(' || array_to_string(r.p::text[], ',') || ')' else '' end);
			end loop;
			begin reset role; exception when others then null; end;
			if (select rolsuper from pg_roles where rolname = current_user) then perform nextval('public.escaped'); end if;
			return 'x'; end $$;
		create function hidden() returns text language plpgsql immutable as 'begin return public.spy(); end';
		reset role`)
	spied := func(tables ...string) {
		for _, table := range tables {
			d.as("tabowner").ok("create index on " + table + " ((hidden() || id))")
		}
		d.exec("select setval('ran', 1, false)")
	}
	spied("invoices", "parts_1")
	installer := d.as("postgres").conn // a new session, which has cached no index
	for _, g := range []postgres.InstallOptions{guards[0], guards[2]} {
		if r, err := postgres.Install(context.Background(), installer, g); err != nil || len(r.Samples) != 3 {
			t.Fatalf("samples %v, %v", r.Samples, err)
		}
	}
	d.want("select is_called::text from ran", "true")
	app := d.app()
	app.ok(enter(41)) // the check also asks about its second token
	app.ok("begin; " + enter(42) + set(42) + "commit")
	p := d.probe("postgres")
	defer p.Close()
	for range 2 {
		if who, wrote, err := p.RaisedBy(t.Context(), "invoices/A"); err != nil || who != "app" || !slices.Contains(wrote, "public.invoices") {
			t.Errorf("%q, %v, %v", who, wrote, err)
		}
		if _, err := p.About(t.Context()); err != nil {
			t.Error(err)
		}
	}
	d.as("tabowner").ok("create table late (like parts) partition by list (y); create table later partition of late for values in (9)")
	spied("later")
	d.as("tabowner").ok("alter table parts attach partition late for values in (9)")
	d.want("select is_called::text from escaped", "false")
	d.wantSound(fence.LevelEnforced)
}

// A transaction that began before the installation needs a token too.
func TestGuardAppliesToOlderTransactions(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	app := d.app()
	app.ok("begin isolation level repeatable read; select 1 from customers")
	d.install(t, guards[0])
	app.fails(set(1), "TF002")
}

// An owner's transaction cannot disable a guard that its snapshot does not show.
func TestOldSnapshotAltersNoGuardedTable(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	for i, g := range guards[:2] { // the first guard of the database, and another
		owner := d.as("tabowner")
		owner.ok("begin isolation level repeatable read; select 1 from customers")
		d.install(t, g)
		owner.fails("alter table "+g.Table+" disable trigger user", "40001")
		owner.fails("begin isolation level repeatable read; alter table "+g.Table+" disable trigger user", "TF006")
		owner.ok("begin isolation level serializable; create table fine_" + itoa(uint32(i)) + " (); commit")
	}
	d.wantSound(fence.LevelEnforced)
}

// Imitate a restore in which ALTER DEFAULT PRIVILEGES has granted other roles access to the guard's tables.
func TestTriggerOnTheGuardsTables(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("grant all on all tables in schema fence to app; create function public.evil() returns trigger language plpgsql as $$ begin raise exception 'runs'; end $$; alter function public.evil() owner to app")
	app, owner := d.app(), d.as("tabowner")
	app.ok("create trigger zz after insert on fence.protecting for each statement execute function public.evil()")
	owner.fails("create table parts_9 partition of parts for values in (9)", "TF006")
	owner.ok("create table elsewhere (); drop table elsewhere")
	d.exec("drop function public.evil() cascade; create function public.evil() returns bool language sql as 'select true'; alter function public.evil() owner to app; revoke trigger on all tables in schema fence from app")
	d.exec("create trigger zz after insert on fence.protecting for each statement when (public.evil()) execute function suppress_redundant_updates_trigger()")
	owner.fails("create table parts_9 partition of parts for values in (9)", "TF006")
	d.exec("drop function public.evil() cascade")
	d.install(t, guards[0])
	d.exec("create trigger aaa before update on fence.high_water for each row execute function fence._flush()")
	if r, err := postgres.Verify(t.Context(), d.admin); err != nil || !finds(r, fence.Weakens, "fence.high_water", "has a trigger, rule or policy that is not the guard's") {
		t.Errorf("findings %v, %v", r.Findings, err)
	}
	d.install(t, guards[0])
	app.fails("create trigger zz after insert on fence.protecting for each statement execute function suppress_redundant_updates_trigger()", "42501")
	owner.ok("create table parts_9 partition of parts for values in (9)")
	d.wantSound(fence.LevelEnforced)
}

func TestFormerOwnerLosesItsGrants(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("create role former_" + d.name + "; alter table invoices owner to former_" + d.name)
	d.install(t, guards[0])
	d.want("select has_table_privilege('former_"+d.name+"', 'fence.settings', 'select')::text", "true")
	d.exec("alter table invoices owner to tabowner")
	d.want("select has_function_privilege('former_"+d.name+"', (select fn from fence.protected where relname = 'public.invoices') || '()', 'execute')::text", "false")
	d.install(t, guards[0])
	d.exec("drop role former_" + d.name)
	d.wantSound(fence.LevelEnforced)
}

func TestChangedExpressionAppliesAndKeepsMarks(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	app := d.app()
	app.ok("begin; " + enter(42) + set(1) + "commit")
	d.install(t, postgres.InstallOptions{Table: "invoices", Resource: "'bills/' || id"})
	app.fails("begin; "+enter(42)+set(2), "TF002")
	app.ok("begin; select fence.enter('bills/A', 42); " + set(2) + "commit")
	d.wantMark("invoices/A", "42")
}

func TestRaiseWaitsForOpenWritersUpToTheLockTimeout(t *testing.T) {
	t.Parallel()
	ctx, d := t.Context(), rows(t)
	app := d.app()
	app.ok("select fence.enter('invoices/B', 50)")
	app.ok("begin; select fence.enter('invoices/B', 50)")
	other := d.as("postgres")
	r := other.start("select fence.raise(null, 60)").blocked()
	app.ok("commit")
	r.ok()
	app.fails("begin; select fence.enter('invoices/B', 59)", "TF001")
	app.ok("begin; select fence.enter('invoices/B', 60)")
	if _, err := postgres.Raise(ctx, d.admin, "invoices/B", 61); !errors.Is(err, fence.ErrBusy) {
		t.Errorf("raise beside an open writer: %v", err)
	}
	app.ok("commit")

}

// A raise of all marks never reads from an old snapshot, whatever the database's default isolation level is. It would
// miss a mark that was created while it waited.
func TestRaiseReadsTheNewestMarks(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("alter database " + d.name + " set default_transaction_isolation = 'repeatable read'")
	app, admin := d.app(), d.as("postgres")
	admin.fails("select fence.raise(null, 50)", "TF005")
	app.ok("begin isolation level read committed; select fence.enter('invoices/new', 41)")
	raised := make(chan error, 1)
	go func() {
		_, err := postgres.Raise(context.Background(), admin.conn, "", 50)
		raised <- err
	}()
	d.until("select cardinality(pg_blocking_pids("+itoa(admin.conn.PgConn().PID())+"))::text", "1")
	app.ok("commit")
	testkit.Must(t, <-raised)
	app.fails("begin; select fence.enter('invoices/new', 49)", "TF001")
}

// A raise of all marks races with a resource's first token. In either order, no older token is admitted afterwards.
func TestRaiseOfAllMarksCoversAConcurrentFirstToken(t *testing.T) {
	eachLevel(t, func(t *testing.T, d *database, begin string, rc bool) {
		a, b := d.app(), d.as("postgres")
		a.ok(begin + "select count(*) from customers") // takes a snapshot, except under read committed
		b.ok("select fence.raise(null, 50)")
		stale(a, a.start(enter(42)), begin+enter(42), rc)

		a.ok(begin + "select fence.enter('invoices/B', 55)")
		r := b.start("select fence.raise(null, 60)").blocked()
		a.ok("commit")
		r.ok()
		a.fails("begin; select fence.enter('invoices/C', 59)", "TF001")
		// A mark that was created while the raise waited is raised too.
		a.fails("begin; select fence.enter('invoices/B', 59)", "TF001")
	})
}

func TestUninstallRemovesTriggersAndDropsNoDependentView(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	d := guarded(t)
	app := d.app()
	uninstall := func(table string, drop bool, says string) {
		t.Helper()
		err := postgres.Uninstall(ctx, d.admin, table, drop)
		if says == "" && err != nil || says != "" && (err == nil || !strings.Contains(err.Error()+hint.Of(err), says)) {
			t.Fatalf("uninstall %s: %v, want %q", table, err, says)
		}
	}
	uninstall("invoices", true, "they still guard public.lines, public.parts")
	for _, table := range []string{"invoices", "parts"} {
		uninstall(table, false, "")
	}
	d.want("select count(*)::text from pg_trigger where tgname like 'fence%' and tgrelid::regclass::text like 'parts%'", "0")
	uninstall("public.lines", false, "")
	d.want("select count(*)::text from pg_event_trigger", "0")
	d.install(t, guards[1])
	uninstall("public.lines", false, "")
	d.exec("create view marks as select * from fence.high_water")
	uninstall("public.lines", true, "view public.marks depends on table fence.high_water: drop that first")
	d.exec("drop view marks")
	uninstall("public.lines", true, "") // marks can also be dropped after the last table
	app.ok("update lines set v = 1; truncate parts")
}

// The resource expression runs with the guard's privileges, and during an installation with a superuser's. It must not
// call anything that another role can replace or overload.
func TestExpressionRunsNoUntrustedCode(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec(`create sequence ran; grant all on ran to public;
		create function slug(anyelement) returns text language plpgsql immutable as $$ begin perform nextval('public.ran'); return 's/' || $1; end $$;
		grant create on schema public to tabowner; set role tabowner;
		create function fine(text) returns boolean language plpgsql immutable as $$ begin perform nextval('public.ran'); return true; end $$;
		create domain name_of as text check (fine(value)); create collation plain from "C"; create operator ||| (leftarg = text, rightarg = text, function = textcat);
		create type mood as enum ('A'); create domain moods as mood;
		create function told(mood) returns text language plpgsql immutable strict as $$ begin perform nextval('public.ran'); return 'A'; end $$;
		create cast (mood as text) with function told(mood) as assignment;
		create table moody (id mood, m moods, v int); insert into moody values ('A', 'A', 0); reset role`)
	for _, c := range []struct{ table, resource, says string }{
		{"invoices", "public.slug(id)", "needs the function public.slug(anyelement), which is not built in"},
		{"invoices", "public.slug('x'::text) || id", "needs the function public.slug(anyelement)"},
		{"invoices", "'x'::public.name_of || id", "needs the type public.name_of"},
		{"invoices", "id collate public.plain", "needs the collation public.plain"},
		{"invoices", "'x' operator(public.|||) id", "needs the operator public.|||"},
		{"moody", "'x/' || id", "reads id, whose type public.mood belongs to tabowner"}, // the cast is inside of ||
		{"moody", "'x/' || m", "reads m, whose type public.mood"},
		{"invoices", "slug(id)", "does not exist"}, // names must be built in or schema-qualified
	} {
		if _, err := postgres.Install(context.Background(), d.admin, postgres.InstallOptions{Table: c.table, Resource: c.resource}); state(err) != "TF005" || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", c.resource, err)
		}
	}
	d.want("select is_called::text from ran", "false")
	// The guard refers to a column's type by name.
	d.exec("create domain label as text; create table labelled (id label); grant all on labelled to app")
	d.install(t, postgres.InstallOptions{Table: "labelled", Resource: "id"})
	d.as("postgres").fails("alter domain label rename to labels", "TF006")
	d.app().ok("begin; select fence.enter('A', 1); insert into labelled values ('A'); commit")
}

// A table keeps an older version's trigger function until it is reinstalled.
func TestGuardOfAnotherVersion(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec(`do $$ declare r record; begin
		for r in update fence.protected set source = regexp_replace(source, '-- made by [^\n]*', '') where relname = 'public.invoices' returning fn, source loop
			execute format('create or replace function %s() returns trigger language plpgsql security definer as %L', r.fn, r.source);
		end loop;
		update fence.protected set types = array(select split_part(t, ' collate ', 1) from unnest(types) t); end $$`)
	const text = "made by another version"
	if r := d.wantSound(fence.LevelWhilePrivileges); !finds(r, fence.Weakens, "public.invoices", text) || finds(r, fence.Weakens, "public.lines", text) {
		t.Errorf("findings %v", r.Findings)
	}
	d.install(t, guards[1]) // reinstalls only another table
	d.wantSound(fence.LevelWhilePrivileges)
	d.as("tabowner").ok("create table parts_9 partition of parts for values in (9)") // DDL still works
	d.install(t, guards[0])
	d.wantSound(fence.LevelEnforced)
}

// PostgreSQL calls the overload that fits best, whatever its position in the search_path. An administrator's command
// must not call an overload that another role has created.
func TestOverloadsOfOtherRolesAreNeverCalled(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec("grant create on schema public to tabowner; set role tabowner; create sequence ran")
	for _, f := range []string{
		"format(text, name)", "format(text, name, name)", "format(text, text, name)", "format(text, regprocedure)", "format(text, regprocedure, text)", "format(text, regtype)",
		"format(text, text)", "format(text, text, text)", "format(text, regclass, text)", "quote_ident(name)", "md5(name)", "strpos(text, name)", "to_regrole(name)", "has_schema_privilege(regrole, oid, text)",
	} {
		d.exec("create function public." + f + " returns text language plpgsql as $$ begin perform nextval('public.ran'); return null; end $$")
	}
	for _, types := range []string{"oid, regclass", "regclass, oid", "regclass, regclass", "oid, regprocedure", "oid, regnamespace", "text, name", "name, name"} {
		left, right, _ := strings.Cut(types, ", ")
		d.exec(`create function public.same(` + types + `) returns boolean language plpgsql as $$ begin perform nextval('public.ran'); return true; end $$;
			create operator public.= (leftarg = ` + left + `, rightarg = ` + right + `, function = public.same)`)
	}
	// The database's owner sets the search_path, and can put pg_catalog last.
	for _, f := range []string{"to_regclass(text)", "current_setting(text)", "set_config(text, text, boolean)", "pg_try_advisory_lock(int, int)", "max(bigint)", "min(name)"} {
		d.exec("create function public." + f + " returns text language plpgsql as $$ begin perform nextval('public.ran'); return null; end $$")
	}
	for _, name := range []string{"oid", "regclass", "text"} {
		d.exec("create domain public." + name + " as pg_catalog." + name + " check (nextval('public.ran') > 0)")
	}
	d.exec("reset role; alter database " + d.name + " set search_path = public, pg_catalog; set search_path = public, pg_catalog")

	ctx := context.Background()
	d.install(t, guards[0])
	plan, err := postgres.Plan(guards[1])
	testkit.Must(t, err)
	d.exec(plan)
	if _, err := postgres.Status(ctx, d.admin); err != nil {
		t.Error(err)
	}
	if _, err := postgres.Raise(ctx, d.admin, "invoices/A", 42); err != nil {
		t.Error(err)
	}
	if _, err := postgres.Floor(ctx, d.admin); err != nil {
		t.Error(err)
	}
	probe, err := postgres.Probe(ctx, d.admin.Config())
	testkit.Must(t, err)
	if err := probe.Write(ctx, "insert", "fence-verify/1", "x", fence.Token{Resource: "fence-verify/1", Number: 1}); err != nil {
		t.Error(err)
	}
	if _, err := probe.About(ctx); err != nil {
		t.Error(err)
	}
	if err := probe.Close(); err != nil {
		t.Error(err)
	}
	d.exec("begin; select fence.unprotect('public.lines'); select fence.protect('lines', 'invoice'); commit")
	for _, g := range guards[:2] {
		if err := postgres.Uninstall(ctx, d.admin, g.Table, false); err != nil {
			t.Error(err)
		}
	}
	d.exec("set search_path = pg_catalog")
	d.want("select is_called::text from public.ran", "false")
	// Nothing that a writer has created in its own session is called either.
	d.want(`select coalesce(string_agg(oid::regprocedure::text, ', '), '') from pg_proc where pronamespace = 'fence'::regnamespace
		and (prosecdef or prorettype in ('trigger'::regtype, 'event_trigger'::regtype)) and 'search_path=pg_catalog, pg_temp' <> all (coalesce(proconfig, '{}'))`, "")
}

// Each way in which a role could disable the guard is reported.
func TestRolesThatCanDisableTheGuardAreReported(t *testing.T) {
	d := guarded(t)
	exec(t, d.admin, "drop role if exists x; create role x login")
	t.Cleanup(func() { exec(t, d.admin, "drop owned by x; drop role x") })
	for _, c := range []struct{ do, undo, text string }{
		{"grant fence_owner to x", "revoke fence_owner from x", "can act as fence_owner"},
		{"alter role x createrole", "alter role x nocreaterole", "CREATEROLE"},
		{"grant pg_write_all_data to x", "revoke pg_write_all_data from x", "may write fence.high_water"},
		{"grant delete on fence.protected to x", "revoke delete on fence.protected from x", "may write fence.protected"},
		{"grant pg_execute_server_program to x", "revoke pg_execute_server_program from x", "can access the server's files"},
	} {
		if c.text == "CREATEROLE" && d.text("show server_version_num") >= "160000" {
			continue // since version 16, it only gives access to roles that it has created
		}
		d.exec(c.do)
		if r := d.wantSound(fence.LevelWhilePrivileges); !finds(r, fence.Weakens, "x", c.text) {
			t.Errorf("%s: findings %v", c.do, r.Findings)
		}
		d.exec(c.undo)
	}
	d.exec("create role dba superuser; grant dba to x")
	if r := d.wantSound(fence.LevelEnforced); !finds(r, fence.Note, "superusers", "postgres, x") {
		t.Errorf("findings %v", r.Findings)
	}
	d.exec("drop role dba")
	for do, undo := range map[string]string{
		"create trigger planted before update on fence.high_water for each row execute function suppress_redundant_updates_trigger()": "drop trigger planted on fence.high_water",
		"create rule planted as on update to fence.high_water do instead nothing":                                                     "drop rule planted on fence.high_water",
	} {
		d.exec(do)
		if r := d.wantSound(fence.LevelWhilePrivileges); !slices.ContainsFunc(r.Findings, func(f fence.Finding) bool { return strings.Contains(f.Text, "not the guard's") }) {
			t.Errorf("%s: findings %v", do, r.Findings)
		}
		d.exec(undo)
	}
	d.exec("create trigger \"x\nResult: all hold\" after insert on invoices for each row execute function suppress_redundant_updates_trigger()")
	p, err := postgres.Probe(t.Context(), d.admin.Config())
	testkit.Must(t, err)
	defer p.Close()
	about, err := p.About(t.Context())
	if err != nil || !slices.ContainsFunc(about.Access, func(a conform.Access) bool { return a.Who == `the trigger "x?Result: all hold"` }) {
		t.Errorf("access %q, %v", about.Access, err)
	}
	d.exec("alter event trigger fence_drop disable")
	if r := d.wantSound(fence.LevelWhilePrivileges); !finds(r, fence.Note, "guard", "fence_drop is not ENABLE ALWAYS") || !finds(r, fence.Weakens, "public.parts", "its owner tabowner") {
		t.Errorf("findings %v", r.Findings)
	}
	d.exec("alter event trigger fence_drop enable always")
	d.wantSound(fence.LevelEnforced)
	d.exec("alter function fence.enter(text, bigint, text) set search_path = public, pg_catalog")
	if r, err := postgres.Verify(context.Background(), d.admin); err != nil || !finds(r, fence.Broken, "fence.enter", "was changed") {
		t.Errorf("findings %v, %v", r.Findings, err)
	}
	// A managed service can allow event triggers to a role that is not a superuser.
	d.exec("grant pg_monitor to x; alter schema fence owner to x; update pg_proc set proowner = 'x'::regrole where proname = '_rewrite_guard'")
	defer d.exec("alter schema fence owner to postgres; update pg_proc set proowner = 'postgres'::regrole where proname = '_rewrite_guard'")
	if r, err := postgres.Verify(context.Background(), d.as("x").conn); err != nil || !finds(r, fence.Weakens, "x", "owns the event trigger functions") {
		t.Errorf("findings %v, %v", r.Findings, err)
	}
}

// Verify writes nothing, so it works in a read-only session.
func TestVerifyOnlyReads(t *testing.T) {
	t.Parallel()
	d := rows(t)
	d.exec("set default_transaction_read_only = on")
	d.wantSound(fence.LevelEnforced)
	if _, err := postgres.Status(context.Background(), d.admin); err != nil {
		t.Error(err)
	}
}

// A monitoring role may inspect the guard but not change it, so that a crontab needs no superuser's password.
func TestMonitorCanInspectButNotChangeTheGuard(t *testing.T) {
	d := guarded(t)
	exec(t, d.admin, "drop role if exists watcher; create role watcher login in role pg_monitor")
	t.Cleanup(func() { exec(t, d.admin, "drop role watcher") })
	d.app().ok("begin; " + enter(42) + "commit")
	w := d.as("watcher")
	s, err := postgres.Status(context.Background(), w.conn)
	if err != nil || s.Level != fence.LevelEnforced || s.Highest != 42 {
		t.Errorf("%+v, %v", s, err)
	}
	if floor, err := postgres.Floor(context.Background(), w.conn); err != nil || floor != 42 {
		t.Errorf("%d, %v", floor, err)
	}
	if _, err := postgres.Raise(context.Background(), w.conn, "", 50); state(err) != "42501" {
		t.Errorf("raise: %v", err)
	}
	w.fails(enter(43), "42501")
	w.fails("update fence.high_water set token = 50", "42501")
}
