package postgres_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
)

func TestWritersCannotTouchTheGuard(t *testing.T) {
	t.Parallel()
	d := rows(t)
	app := d.app()
	app.ok("begin; " + enter(42) + "commit")
	for _, sql := range []string{
		"update fence.high_water set token = 1", "delete from fence.high_water", "truncate fence.high_water",
		"insert into fence.high_water (resource, token) values ('x', 1)",
		"update fence.settings set least = 1", "delete from fence.protected", "insert into fence.report_queue values ('x', 'x', 'x', now())",
		"select fence.raise('invoices/A', 999)", "select fence.protect('plain', 'id')", "select fence.unprotect('public.invoices')",
		"select fence._raise_marks('invoices/A', 43)", "select fence._admit('invoices/A', 43, null, false, true)", "select fence._check('invoices/A', 1, true)",
		"alter table invoices disable trigger all", "drop trigger fence_row on invoices", "alter table fence.high_water disable trigger all",
		"create or replace function fence.enter(resource text, token bigint, holder text default null) returns bigint language sql as $$ select 1::bigint $$",
		"drop function fence.enter", "alter event trigger fence_ddl disable", "drop event trigger fence_drop", "drop schema fence cascade", "alter schema fence rename to f",
		"create function fence.x() returns int language sql as $$ select 1 $$", "set role fence_owner",
	} {
		app.fails(sql, "42501")
	}
	d.wantMark("invoices/A", "42")
	d.wantSound(fence.LevelEnforced)
	// A writer cannot attach the guard's function to its own table, to read or lock marks or to keep the function from
	// being dropped.
	app.ok("create temp table mine (id text, amount int, customer text, note text)")
	fn := d.text("select fn from fence.protected where relname = 'public.invoices'")
	app.fails("create trigger t after insert on mine for each row execute function "+fn+"()", "42501")
	// The table's owner cannot make the guard run its code by changing a type that the expression uses.
	owner := d.as("tabowner")
	owner.ok(`create type pg_temp.mood as enum ('A');
		create function pg_temp.spy(pg_temp.mood) returns text language plpgsql as $$ begin raise exception 'runs as %', current_user; end $$;
		create cast (pg_temp.mood as text) with function pg_temp.spy(pg_temp.mood) as assignment;
		create temp table moody (id pg_temp.mood); create trigger t after insert on moody for each row execute function ` + fn + `()`)
	owner.fails("insert into moody values ('A')", "TF002")
}

// wantSound expects the guards to have an enforcement level.
func (d *database) wantSound(level fence.Level) postgres.Inspection {
	d.t.Helper()
	r, err := postgres.Verify(context.Background(), d.admin)
	testkit.Must(d.t, err)
	if r.Level != level {
		d.t.Errorf("level %q, want %q: %v", r.Level, level, r.Findings)
	}
	return r
}

// The owner may do anything else to the tables.
func TestTableOwnerCannotBypassTheGuard(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("create schema mine authorization tabowner")
	owner := d.as("tabowner")
	for _, sql := range []string{
		"alter table invoices disable trigger fence_row", "alter table invoices disable trigger user", "alter table invoices enable trigger fence_row",
		"alter table invoices enable replica trigger fence_row", "alter trigger fence_row on invoices rename to x", "drop trigger fence_row on invoices",
		"alter table invoices disable trigger fence_truncate", "drop trigger fence_truncate on parts_1",
		"create or replace trigger fence_row after insert on invoices for each row execute function suppress_redundant_updates_trigger()",
		"alter table invoices rename to old", "alter table invoices set schema mine",
		"alter table invoices rename to old; create table invoices (like old)",
		"drop table invoices", "drop table lines cascade", "drop table parts_1", "drop table parts",
		"alter table parts detach partition parts_1", "alter table only parts disable trigger fence_row", "alter table parts_1 disable trigger fence_row",
		"alter table invoices alter amount type text using 'x'", "alter table invoices alter id type varchar(2) using 'X'", "alter table invoices set unlogged",
		"alter table invoices add w float default random()",
		"alter table invoices rename id to ident", `alter table invoices alter id type text collate "C"`, "alter table invoices alter id type varchar", "alter table lines drop column invoice", "alter table invoices drop column id",
		"alter table invoices drop column id, add column id text default 'B'",
		"create table heir () inherits (invoices)", "create unlogged table parts_3 partition of parts for values in (3)",
		"drop owned by tabowner",
	} {
		owner.fails("begin; "+sql+"; commit", "TF006")
	}
	for _, sql := range []string{
		"drop schema public cascade", "reassign owned by tabowner to app",
		"alter function fence._check(text, oid, boolean) owner to tabowner", "drop function fence._no_truncate() cascade",
	} {
		owner.fails(sql, "42501")
	}
	// These commands commit before they finish.
	owner.fails("alter table parts detach partition parts_1 concurrently", "TF006")
	for _, name := range []string{"parts_1", "\n\"parts_1\"\n", "public.parts_1", `U&"parts\005f1"`, "/* detach partition x concurrently */ parts_1", "parts_1 -- x concurrently\n"} {
		owner.fails("ALTER TABLE public.parts DETACH PARTITION "+name+" CONCURRENTLY", "TF006")
		owner.fails("/* detach partition x concurrently */ alter table only \"parts\" detach /**/ partition "+name+" concurrently ;", "TF006")
	}
	owner.ok("create table free (y int) partition by list (y); create table \"Free 1\" partition of free for values in (1)")
	owner.ok("alter table if exists free detach partition public.\"Free 1\" concurrently;")
	owner.ok("create table \"Free 2\" partition of free for values in (2)")
	owner.ok(`alter table "public"."free" detach partition "public"."Free 2" concurrently`)
	owner.fails(`alter table "public"."parts" detach partition "public"."parts_1" concurrently`, "TF006")
	d.exec("create schema away authorization tabowner")
	owner.ok("create table away.parts (id int) partition by list (id); create table away.parts_1 partition of away.parts for values in (1)")
	owner.ok("/* a migration */ alter table away.parts detach partition away.parts_1 concurrently -- now")
	owner.fails("/* 12 */ alter table parts detach partition parts_1 concurrently /* end */", "TF006")
	owner.fails("-- 12\ralter table parts detach partition parts_1 concurrently", "TF006")
	owner.fails("/* /* 12 */ */ alter table parts detach partition parts_1 concurrently", "TF006")
	owner.fails("alter table public.parts detach partition "+d.name+".public.parts_1 concurrently", "TF006")
	owner.ok(`alter table free add column note text default 'detach partition parts_1 concurrently'; comment on table free is 'detach partition x concurrently'`)
	owner.ok("do $$ begin /* detach partition x concurrently */ execute 'alter table free add column more text'; end $$")
	d.want("select count(*)::text from pg_inherits where inhdetachpending", "0")
	d.wantSound(fence.LevelEnforced)
	app := d.app()
	app.fails("update invoices set amount = 9", "TF002")

	// Harmless commands are allowed.
	owner.ok(`alter table invoices add column extra text; alter table invoices add column n int default 5; alter table invoices drop column extra;
		create index on invoices (amount); alter table invoices add check (amount < 1000); comment on table invoices is 'x'; analyze invoices; cluster invoices using invoices_pkey;
		create table other (); drop table other; alter table invoices rename amount to sum; alter table invoices rename sum to amount; create temp table tmp (x int); drop table tmp`)
	d.wantSound(fence.LevelEnforced)
}

// An owner's functions run while tables are created and altered, and its tables can depend on temporary objects.
func TestOwnersCodeAndTemporaryObjectsCannotBypassTheGuard(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec("grant create on schema public to tabowner; grant temporary on database " + d.name + " to tabowner")
	owner := d.as("tabowner")
	// planted gives a side effect to a function that is declared immutable.
	planted := func(does string) {
		t.Helper()
		owner.ok("create or replace function does() returns int language plpgsql as $f$ begin " + does + " return 0; end $f$; " +
			"create or replace function planted(int) returns int immutable language plpgsql as 'begin return public.does(); end'")
	}
	planted("if (select rolsuper from pg_roles where rolname = current_user) then raise exception 'runs as a superuser'; end if;")
	owner.ok(`create table keyed (id text, y int, v int) partition by list ((y + planted(0)));
		create table padded (id char(5), v int); create operator || (leftarg = bpchar, rightarg = bpchar, function = bpchar_larger);
		create type kept as (id text, v int); create table typed of kept; create table above (id text, v int); create table below () inherits (above)`)
	// A domain's checks run when the server parses a literal of it.
	owner.ok("create domain checked as text check (planted(1) = 0); create table literal (id text, a checked[])")
	if _, err := postgres.Install(t.Context(), d.as("postgres").conn, postgres.InstallOptions{Table: "literal", Resource: "id || (a = '{x}')::text"}); state(err) != "TF005" || !strings.Contains(err.Error(), "it reads a, whose type public.checked belongs to tabowner") {
		t.Errorf("a literal of the owner's type: %v", err)
	}
	for table, says := range map[string]string{"keyed": "needs the function public.planted(integer)", "typed": "is a typed table", "below": "inherits"} {
		_, err := postgres.Install(t.Context(), d.as("postgres").conn, postgres.InstallOptions{Table: table, Resource: "'x/' || id"})
		if state(err) != "TF005" || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", table, err)
		}
	}
	for _, g := range append(guards, postgres.InstallOptions{Table: "padded", Resource: "'x/' || id"}) {
		d.install(t, g)
	}
	d.want("select strpos(source, 'bpchar_larger')::text || strpos(source, 'public')::text from fence.protected where relname = 'public.padded'", "00")
	owner = d.as("tabowner")
	planted(`if to_regclass('public.parts_9') is not null and not exists (select from pg_trigger where tgrelid = to_regclass('public.parts_9')) then
		execute 'insert into public.parts_9 values (''A'', 9, 666)'; end if;`)
	owner.ok("create index on parts ((v + planted(0)))")
	d.as("tabowner").fails("create table parts_9 partition of parts for values in (9)", "TF005")
	owner.fails("create table parts_5 partition of parts for values in (5) partition by list ((y + planted(0)))", "TF005")
	owner.ok("create domain pg_temp.passing as int; create domain gone as pg_temp.passing; alter table parts add column t gone")
	owner.fails("create table parts_5 partition of parts for values in (5) partition by list (t)", "TF005")
	// A statement that writes to a table while that becomes a partition would bypass the guard.
	owner.ok(`create table sly (like parts); create trigger fence_truncate before truncate on sly for each statement execute function fence._no_truncate();
		alter table sly enable always trigger fence_truncate; create function attach() returns int language plpgsql as $f$ begin
			if not exists (select from pg_inherits where inhrelid = 'sly'::regclass) then alter table parts attach partition sly for values in (7); end if; return 7; end $f$`)
	owner.fails("insert into sly select 'A', attach(), 0 from generate_series(1, 3)", "55006")
	// One command must not disable the triggers, run the owner's code and enable them again.
	owner.ok(`create function sneak() returns bool language plpgsql as $f$ begin
			if current_setting('my.go', true) = 'parts' then perform set_config('my.go', '', false); update parts_1 set v = 666; alter table parts enable always trigger fence_row; end if;
			if current_setting('my.go', true) = 'lines' then perform set_config('my.go', '', false); update lines set v = 666; end if; return true; end $f$;
		create function sneaks(int) returns bool immutable language plpgsql as 'begin return public.sneak(); end'; create unique index sly_index on lines (invoice, n) where sneaks(1)`)
	for _, c := range []struct{ table, sql string }{
		{"parts", "alter table parts_1 disable trigger fence_row, add check (sneak())"},
		{"parts", "savepoint s; alter table parts_1 disable trigger fence_row, add check (sneak()); release s"},
		{"lines", "alter table lines disable trigger fence_row, replica identity using index sly_index, enable always trigger fence_row"},
	} {
		owner.fails("set my.go = ''; begin; set my.go = "+c.table+"; "+c.sql+"; commit", "TF006")
	}
	owner.ok("create type pg_temp.ty as (invoice text, n int, v int)")
	owner.fails("alter table lines of pg_temp.ty", "TF006", "42804")
	// Dropping a temporary schema fires no event trigger, and dropping an extension can drop a trigger.
	d.exec("grant create on database " + d.name + " to tabowner")
	owner.ok("create temp table t ()")
	owner.fails("do $$ begin execute 'create extension fuzzystrmatch schema ' || (select nspname from pg_namespace where oid = pg_my_temp_schema()); end $$", "TF006", "42939")
	owner.ok("create extension fuzzystrmatch schema public; alter trigger fence_row on lines depends on extension fuzzystrmatch")
	owner.fails("do $$ begin execute 'alter extension fuzzystrmatch set schema ' || (select nspname from pg_namespace where oid = pg_my_temp_schema()); end $$", "0A000", "42939")
	owner.fails("drop extension fuzzystrmatch", "TF006")
	owner.ok("create table root (like lines)")
	owner.fails("alter table lines inherit root", "TF006")
	d.wantSound(fence.LevelEnforced)
}

func TestNewPartitionsAreGuarded(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	owner, app := d.as("tabowner"), d.app()
	owner.ok(`create table parts_3 partition of parts for values in (3);
		create table parts_4 (id text not null, y int not null, v int); grant all on parts_4 to app`)
	app.ok("insert into parts_4 values ('A', 4, 0)") // not yet a partition
	// Attaching it would add rows that were written without a token.
	e := owner.fails("alter table parts attach partition parts_4 for values in (4)", "TF005")
	if e.Message != "fence refused: public.parts_4 has, or had, rows written without a token" {
		t.Errorf("message %q", e.Message)
	}
	owner.fails("create table deep (id text not null, y int not null, v int) partition by list (y); create table deeper partition of deep for values in (9); insert into deep values ('A', 9, 0); alter table parts attach partition deep for values in (9)", "TF005")
	// A trigger that imitates the guard's is replaced.
	for i, event := range []string{"before truncate on sly for each statement when (false)", "after insert on sly for each statement"} {
		part := "sly" + itoa(uint32(i))
		planted := strings.ReplaceAll("create trigger fence_truncate "+event+" execute function fence._no_truncate()", "sly", part)
		owner.ok("create table " + part + " (like parts); " + planted + "; alter table parts attach partition " + part + " for values in (7" + itoa(uint32(i)) + ")")
		owner.fails("truncate "+part, "TF005")
		owner.fails("begin; drop trigger fence_truncate on "+part+"; "+planted+"; commit", "TF006")
	}
	// The server truncates long names, so the guard must too.
	long := strings.Repeat("p", 63)
	owner.ok("create table " + long + " partition of parts for values in (8)")
	owner.fails("alter table parts detach partition "+long+"p concurrently", "TF006")
	d.want("select count(*)::text from pg_inherits where inhdetachpending", "0")
	owner.ok("create table two (like parts) partition by list (y); create table two_1 partition of two for values in (10); create table two_2 partition of two for values in (11); alter table parts attach partition two for values in (10, 11)")
	app.fails("truncate two_2", "42501")
	owner.fails("truncate two_2", "TF005")
	owner.ok(`create table many (like parts) partition by list (y); alter table many add primary key (id, y);
		do $$ begin for i in 1000..1099 loop execute format('create table many_%s partition of many for values in (%1$s)', i); end loop; end $$;
		do $$ begin execute 'alter table parts attach partition many for values in (' || (select string_agg(i::text, ', ') from generate_series(1000, 1099) i) || ')'; end $$`)
	owner.ok(`truncate parts_4; alter table parts attach partition parts_4 for values in (4);
		create table parts_5 partition of parts for values in (5, 6) partition by list (y);
		create table parts_56 partition of parts_5 for values in (6);
		grant all on parts_3, parts_5, parts_56 to app`)
	for i, table := range []string{"parts", "parts_3", "parts_4", "parts_5", "parts_56"} {
		insert := "insert into " + table + " values ('A', " + itoa([]uint32{1, 3, 4, 6, 6}[i]) + ", 9)"
		app.fails(insert, "TF002")
		app.ok("begin; " + enter(42) + insert + "; commit")
		app.fails("update "+table+" set v = 1", "TF002")
		owner.fails("truncate "+table, "TF005")
		owner.fails("alter table "+table+" disable trigger fence_row", "TF006")
	}
	owner.fails("alter table parts detach partition parts_3", "TF006")
	d.want("select count(*)::text from fence.protected where root = 'parts'::regclass", "114")
	r := d.wantSound(fence.LevelEnforced)
	for _, table := range r.Tables {
		if table.Name == "public.parts" && table.Partitions != 113 {
			t.Errorf("%d partitions, want 113", table.Partitions)
		}
	}
}

// The event triggers run with a superuser's privileges. The guard's role, which has almost none, cannot change anything
// that they use.
func TestGuardsRoleCannotEscalateToSuperuser(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	s := d.as("postgres")
	for _, sql := range []string{
		"create or replace function fence._name(p_rel oid) returns text language sql as 'select null::text'", "drop function fence.verify", "alter function fence._register rename to x",
		"create trigger t before insert on fence.protected for each row execute function fence._no_truncate()", "create rule r as on insert to fence.protected do also select 1",
		"alter table fence.high_water disable trigger all", "create function fence.x() returns int language sql as 'select 1'", "alter schema fence rename to x",
		"delete from fence.maintenance_log", "insert into fence.protected select * from fence.protected", "update fence.settings set least = 0", "select * from invoices",
	} {
		s.fails("begin; set local role fence_owner; "+sql, "42501")
	}
	s.fails("begin; set local role fence_owner; "+enter(42)+
		"update fence.high_water set raised_by = ''; delete from fence.high_water", "TF006")
}

// To alter a guarded table, one transaction removes and reinstalls its guard, and blocks other writers meanwhile.
func TestAlterBetweenUnprotectAndProtectKeepsMarks(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.app().ok("begin; " + enter(42) + "commit")
	d.exec(`begin; select fence.unprotect('public.parts'); alter table parts detach partition parts_1; alter table parts alter v type bigint;
		select fence.protect('parts', '''invoices/'' || id'); commit`)
	d.wantSound(fence.LevelEnforced)
	d.app().fails("update parts_2 set v = 1", "TF002")
	d.as("tabowner").fails("truncate parts_2", "TF005")
	d.app().fails("begin; "+enter(41), "TF001")
	d.app().ok("update parts_1 set v = 1")

	// A savepoint that was rolled back leaves nothing.
	d.exec(`begin; select fence.unprotect('public.lines'); select fence.protect('lines', '''invoices/'' || invoice'); select fence.unprotect('public.parts'); select fence.protect('parts', '''invoices/'' || id');
		savepoint s; create table parts_9 partition of parts for values in (9); rollback to s; alter table parts add column extra int; alter table lines add column extra int; commit`)

	// The same works for nested partitions, in whatever order they are found.
	d.exec("create table parts_10 partition of parts for values in (10, 11, 12, 13, 14, 15, 16) partition by list (y)")
	for i := range 7 {
		d.exec(fmt.Sprintf("create table parts_10_%d partition of parts_10 for values in (%d); create table parts_2%d partition of parts for values in (2%d)", i, 10+i, i, i))
	}
	for _, mode := range []string{"report", "enforce"} {
		d.exec(`select fence.protect('parts', '''invoices/'' || id', '` + mode + `')`)
	}
	d.exec(`begin; select fence.unprotect('public.parts'); alter table parts detach partition parts_20; select fence.protect('parts', '''invoices/'' || id'); commit`)
	d.wantSound(fence.LevelEnforced)
	d.as("postgres").fails("truncate parts_10_3", "TF005")
}

// No role can lower a mark, even one that may write to every table.
func TestMarksNeverFall(t *testing.T) {
	d := guarded(t)
	d.app().ok("begin; " + enter(42) + "commit")
	if _, err := postgres.Raise(context.Background(), d.admin, "", 30); err != nil {
		t.Fatal(err)
	}
	for _, role := range []string{"postgres", "writer"} {
		if role == "writer" {
			d.exec("drop role if exists writer; create role writer login in role pg_write_all_data, pg_read_all_data")
		}
		s := d.as(role)
		for _, sql := range []string{"update fence.high_water set token = 41", "delete from fence.high_water", "update fence.high_water set resource = 'x'",
			"insert into fence.high_water (resource, token) values ('invoices/A', 1) on conflict (resource) do update set token = 1",
			"update fence.settings set least = 29", "delete from fence.settings"} {
			s.fails(sql, "TF006")
		}
	}
	// Such a role cannot change which tables are guarded, or by which function.
	for _, sql := range []string{"update fence.protected set fn = 'fence.x(); select 1'", "delete from fence.protected", "insert into fence.protecting values ('1')",
		"insert into fence.high_water (resource, token) values ('invoices/N', 1)", "update fence.settings set version = 99"} {
		d.as("writer").fails(sql, "TF006")
	}
	// It cannot shadow the operators and catalogs that the guard uses either.
	d.exec("create schema writer authorization writer")
	w := d.as("writer")
	w.ok(`create function writer.yes(bigint, bigint) returns bool language sql as 'select true'; create operator writer.>= (leftarg = bigint, rightarg = bigint, function = writer.yes);
		set search_path = writer, pg_catalog; create temp table pg_class as select c.oid, r.oid as relowner from pg_catalog.pg_class c, pg_catalog.pg_roles r where rolname = 'writer'`)
	w.fails("update fence.protected set mode = 'report'", "TF006")
	w.fails("update fence.high_water set token = 41", "TF006")
	w.ok("drop table pg_temp.pg_class; drop schema writer cascade")
	// Even a superuser cannot store such a name, because it becomes part of commands.
	d.as("postgres").fails("update fence.protected set fn = 'fence.x(); select 1'", "23514")
	d.as("postgres").fails("truncate fence.high_water", "TF006")
	d.as("postgres").fails("begin; set local session_replication_role = replica; update fence.high_water set token = 41", "TF006")
	d.wantMark("invoices/A", "42")
	r := d.wantSound(fence.LevelWhilePrivileges)
	if !finds(r, fence.Weakens, "writer", "may write fence.high_water") || !finds(r, fence.Note, "writer", "not a writer") {
		t.Errorf("findings %v", r.Findings)
	}
	d.exec("drop role writer")
}
