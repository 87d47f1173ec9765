//go:build slow

package postgres_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
)

// Some conversions that PostgreSQL considers immutable depend on settings. A row must still have one resource name, or
// two of its writers would use different marks.
func TestResourceDoesNotDependOnSettings(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec(`create table odd (f float8, b bytea, s text, v int, at timestamptz, day timestamp, epoch bigint, from_ timestamptz); grant all on odd to app;
		insert into odd values (0.1::float8 + 0.2::float8, '\xdead', 's', 0, '2026-03-01 12:00+00', '2026-03-05', 1577890800, '2024-01-31 23:00+00'); alter database ` + d.name + ` set datestyle = 'SQL, DMY'; alter database ` + d.name + ` set timezone = 'America/New_York'`)
	d.admin = server.Connect(t, "postgres", d.name)
	for resource, name := range map[string]string{
		"'f/' || f":       "f/0.30000000000000004",
		"'b/' || b::text": `b/\xdead`,
		`'a\\b/' || s`:    `a\\b/s`,
		"'d/' || extract(day from day - '2026-01-02'::timestamp)":                    "d/62", // not February 1st
		"'h/' || extract(hour from at at time zone 'EST')::int":                      "h/7",
		"'e/' || extract(hour from to_timestamp(epoch) at time zone 'EST')::int":     "e/10",
		"'x/' || translate(xmlelement(name a, b)::text, '</>', '   ')":               "x/ a 3q0=  a ",
		"'d/' || extract(day from age(to_timestamp(epoch + 131367600), from_))::int": "d/0",
		"'m/' || extract(day from age(at, '2026-01-01 00:00+00'::timestamptz))::int": "m/0",
	} {
		r := d.install(t, postgres.InstallOptions{Table: "odd", Resource: resource})
		if !slices.Equal(r.Samples, []string{name}) {
			t.Errorf("samples %q, want %q", r.Samples, name)
		}
		for _, settings := range []string{"", "set extra_float_digits = -5; set bytea_output = escape; set standard_conforming_strings = off; set escape_string_warning = off; set datestyle = 'SQL, MDY'; set timezone = 'Australia/Sydney'; set timezone_abbreviations = 'Australia'; "} {
			e := d.app().fails(settings+"update odd set v = 1", "TF002")
			if want := "fence unclaimed resource=" + name; e.Message != want {
				t.Errorf("%s%s: %q, want %q", settings, resource, e.Message, want)
			}
		}
	}
}

// The settings of a session or database do not affect how the guard reads and writes names.
func TestQuotingSettingsDoNotAffectNames(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec("alter database " + d.name + " set standard_conforming_strings = off; alter database " + d.name + " set quote_all_identifiers = on; alter database " + d.name + " set escape_string_warning = off")
	d = &database{t, d.name, server.Connect(t, "postgres", d.name)}
	d.exec("create table quoted (id varchar primary key, v int); grant all on quoted to app; insert into quoted values ('a', 0)")
	for _, g := range append(guards, postgres.InstallOptions{Table: "quoted", Resource: "'q/' || quote_ident(id)"}) {
		if r := d.install(t, g); r.Level != fence.LevelEnforced {
			t.Errorf("%s: level %q, findings %v", g.Table, r.Level, r.Findings)
		}
	}
	app, owner := d.app(), d.as("tabowner")
	app.ok("begin; select fence.enter('invoices/A', 42), fence.enter('q/a', 42); " + set(42) + "; update quoted set v = 42; commit")
	app.fails("begin; select fence.enter('invoices/A', 41)", "TF001")
	app.fails("begin; select fence.enter('invoices//A', 43)", "TF004")
	app.fails("begin; select fence.enter_many('{\"a/../b\": 43}')", "TF004")
	app.fails("begin; select fence.enter('q/\"a\"', 1); update quoted set v = 1", "TF002")
	owner.fails("alter table parts detach partition parts_1 concurrently", "TF006")
	d.want("select count(*)::text from pg_inherits where inhdetachpending", "0")
	d.wantSound(fence.LevelEnforced)
}

// An owner's index functions do not get the privileges of an installer who is not a superuser either.
func TestIndexesRunAsTheOwnerForAMember(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	member := "member_" + d.name
	d.exec("create role " + member + " login in role tabowner; grant create on database " + d.name + " to " + member + `; grant create on schema public to tabowner; set role tabowner;
		create sequence ran; create sequence escaped; grant usage on sequence ran, escaped to public;
		create function spy() returns boolean language plpgsql as $$ begin
			perform nextval('public.ran'); if current_user <> 'tabowner' then perform nextval('public.escaped'); end if; return true; end $$;
		create function hidden() returns boolean language plpgsql immutable as 'begin return public.spy(); end'; create index on invoices (id) where hidden();
		select setval('ran', 1, false); select setval('escaped', 1, false); reset role`)
	if r, err := postgres.Install(t.Context(), d.as(member).conn, guards[0]); err != nil || len(r.Samples) != 3 {
		t.Fatalf("samples %v, %v", r.Samples, err)
	}
	d.want("select is_called::text from ran", "true")
	d.want("select is_called::text from escaped", "false")
	d.exec("drop owned by " + member + " cascade; drop role " + member)
}

// An old snapshot also misses new partitions, and the rows of a table that is being attached.
func TestOldSnapshotAndPartitions(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	for i, level := range []string{"repeatable read", "serializable"} {
		owner, part := d.as("tabowner"), "parts_3"+itoa(uint32(i))
		owner.ok("begin isolation level " + level + "; select 1 from customers")
		d.exec("create table " + part + " partition of parts for values in (3" + itoa(uint32(i)) + "); alter table " + part + " owner to tabowner")
		owner.fails("alter table "+part+" disable trigger fence_row", "40001")
		owner.fails("begin isolation level "+level+"; alter table "+part+" disable trigger fence_row", "TF006")

		d.exec("create table late (like parts); alter table late owner to tabowner")
		owner.ok("begin isolation level " + level + "; select 1 from customers")
		d.exec("insert into late values ('A', 4, 41)")
		for range 2 { // first in the old snapshot, then in a new transaction that sees the rows
			owner.fails("alter table parts attach partition late for values in (4)", "TF005")
		}
		d.exec("drop table late")

		// An open transaction that has created an unrelated object blocks nobody.
		app := d.app()
		app.ok("begin isolation level " + level + "; create temporary table mine ()")
		owner.ok("begin isolation level " + level + "; create table own" + part + " ()")
		d.exec("create table more_" + part + " partition of parts for values in (4" + itoa(uint32(i)) + ")")
		app.ok("create temporary table more (); select 1 from parts; commit; drop table mine, more")
		owner.ok("rollback")

		// While another transaction is creating a partition, DDL at this level fails instead of waiting.
		owner.ok("begin; create table open partition of parts for values in (99)")
		d.as("tabowner").fails("begin isolation level "+level+"; create table beside (x int)", "40001")
		owner.ok("rollback")
	}
	d.wantSound(fence.LevelEnforced)
}

// A table's broken guard blocks DDL on that table only. A new owner, or an upgrade to a stricter guard, can break one.
func TestBrokenGuardBlocksDDLOnlyOnItsTable(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("create table late partition of parts for values in (9); alter table late owner to tabowner; grant all on late to app")
	app := d.app()
	app.ok("begin; " + enter(42) + "insert into late values ('A', 9, 1); commit")
	// Temporary objects, and the columns that depend on them, are dropped without an event trigger.
	d.exec(`grant create on schema public to tabowner; grant temporary on database ` + d.name + ` to tabowner`)
	owner := d.as("tabowner")
	owner.ok(`create collation pg_temp.mine from "C"; create table short (id text collate pg_temp.mine, v int)`)
	d.install(t, postgres.InstallOptions{Table: "short", Resource: "'s/' || id"})
	owner.ok("discard temp")
	// Imitate an owner's guard, which has no event triggers for new partitions.
	d.exec(`begin; alter event trigger fence_ddl disable; alter event trigger fence_drop disable; drop trigger fence_truncate on late;
		delete from fence.protected where relname = 'public.late'; alter event trigger fence_ddl enable always; alter event trigger fence_drop enable always; commit`)
	d.install(t, guards[0])
	r := d.wantSound(fence.LevelNone)
	if !finds(r, fence.Broken, "public.late", "not guarded") || !finds(r, fence.Broken, "public.short", "dropped or renamed") {
		t.Errorf("findings %v", r.Findings)
	}
	d.as("tabowner").ok("create table other (id text); create index on other (id); grant select on invoices to app; drop table other; create table parts_8 partition of parts for values in (8)")
	// Types and schemas can be renamed, unless a guard refers to them.
	d.exec("create schema away; create type away.mood as enum ('A'); create schema home authorization tabowner; create domain home.code as text; create table home.homely (id home.code)")
	d.install(t, postgres.InstallOptions{Table: "home.homely", Resource: "id"})
	d.as("postgres").ok("alter type away.mood add value 'B'; alter type away.mood rename to moods; alter schema away rename to gone")
	for _, sql := range []string{"alter schema home rename to house", "alter domain home.code rename to codes"} {
		d.as("postgres").fails(sql, "TF006")
	}
	d.as("tabowner").fails("alter table late add check (v < 1000)", "TF005")
	d.as("tabowner").fails("alter table short add check (v < 1000)", "TF006")
	d.install(t, guards[2])
	d.as("tabowner").fails("truncate late", "TF005")
}

// ALTER DEFAULT PRIVILEGES grants nothing in the guard's schema, where that would lead to the guard's privileges. An
// installation does not run code that another role has left there.
func TestDefaultPrivilegesDoNotReachTheGuard(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	other := "other_" + d.name
	d.exec("create role " + other + " login; alter default privileges grant all on schemas to app, " + other + "; alter default privileges grant all on tables to app, " + other + "; alter default privileges grant all on functions to app, " + other)
	d.exec("alter default privileges grant select on tables to app with grant option")
	for range 2 {
		d.install(t, guards[0])
		d.wantSound(fence.LevelEnforced)
		for _, s := range []*session{d.app(), d.as(other)} {
			for _, sql := range []string{
				"create function fence._key(regclass) returns text language sql as 'select null::text'", "insert into fence.protecting values ('1')",
				"create trigger t before insert on fence.settings for each row execute function suppress_redundant_updates_trigger()", "select fence.raise(null, 50)",
			} {
				s.fails(sql, "42501")
			}
		}
		d.app().ok("begin; " + enter(42) + set(42) + "commit")
		d.as(other).fails(enter(43), "42501")
		// As after a restore without privileges.
		d.exec("update pg_proc set proacl = null where pronamespace = 'fence'::regnamespace; grant usage on schema fence to public")
	}
	// Other roles cannot refer to the guard's functions, even in a column default, which would keep them from being
	// dropped.
	d.install(t, guards[0])
	d.as(other).fails("create temp table hold (b bool default (fence._no_truncate() is null))", "42501")
	p, err := postgres.Probe(t.Context(), d.admin.Config())
	testkit.Must(t, err)
	testkit.Must(t, p.Write(t.Context(), "insert", "fence-verify/1", "x", fence.Token{Resource: "fence-verify/1", Number: 1}))
	d.as(other).fails("create function fence_verify.save(text, varchar) returns void language sql as ''", "42501")
	d.exec("grant pg_read_all_data to " + other)
	d.as(other).fails("create trigger t before insert on fence_verify.probe for each row execute function suppress_redundant_updates_trigger()", "42501")
	d.exec("revoke pg_read_all_data from " + other)
	p.Close()
	// An unsafe grant stops every command except Install, which revokes it. An object that another role has planted
	// stops Install too.
	for plant, drop := range map[string]string{
		"grant create on schema fence to " + other:      "",
		"grant trigger on fence.settings to public":     "",
		"grant trigger on fence.protecting to " + other: "",
		"create table public.trap (rel regclass references fence.protected on delete cascade); alter table public.trap owner to " + other: "drop table public.trap",
		"create function public.evil() returns trigger language plpgsql as 'begin return new; end'; alter function public.evil() owner to " + other +
			"; create trigger planted before insert on fence.settings for each row execute function public.evil()": "drop function public.evil() cascade",
		// The role has since lost the permission.
		"grant create, usage on schema fence to " + other + "; set role " + other + "; create function fence._key(regclass) returns text language sql as 'select null::text'" +
			"; reset role; revoke all on schema fence from " + other: "drop function fence._key(regclass)",
		// An upgrade would mistake this table for its own.
		"grant create, usage on schema fence to " + other + "; set role " + other + "; create table fence.new (xid xid8 primary key)" +
			"; reset role; revoke all on schema fence from " + other: "drop table fence.new",
		// Default privileges allowed this in an older guard.
		"alter table fence.protected drop constraint protected_fn_check, disable trigger user; insert into fence.protected select 'pg_class', 'pg_class', relname, resource, columns, types, triggers, 'fence.x(); select 1', source, mode, writers from fence.protected": "delete from fence.protected where rel = 'pg_class'::regclass; alter table fence.protected enable always trigger fence_only_ours",
	} {
		d.exec(plant)
		_, looked := postgres.Status(t.Context(), d.as("postgres").conn) // a session that has not installed
		refused := []error{looked, postgres.Uninstall(t.Context(), d.admin, "invoices", false)}
		if drop != "" {
			_, err := postgres.Install(t.Context(), d.admin, guards[0])
			refused = append(refused, err)
		}
		for _, err := range refused {
			if state(err) != "42501" || !strings.Contains(err.Error(), "untrusted") {
				t.Errorf("%s: %v", plant, err)
			}
		}
		if drop != "" {
			d.exec(drop)
		}
		d.install(t, guards[0])
		d.wantSound(fence.LevelEnforced)
	}
	// Grants that a writer has passed on are revoked with its own.
	d.app().ok("grant select on fence.high_water to " + other)
	o := guards[0]
	o.Writers = []string{"tabowner"}
	d.install(t, o)
	d.want("select has_table_privilege('"+other+"', 'fence.high_water', 'SELECT')::text", "false")
	d.exec("alter default privileges revoke all on schemas from app; alter default privileges revoke all on tables from app; alter default privileges revoke all on functions from app; drop owned by " + other + "; drop role " + other)
}

// The guard does not depend on the superusers who installed it. They keep none of its privileges, and it still works
// after they are demoted or dropped.
func TestGuardOutlivesItsInstallers(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	dbas := []string{"dba1_" + d.name, "dba2_" + d.name}
	for _, dba := range dbas {
		d.exec("create role " + dba + " login superuser")
		for _, o := range guards {
			if _, err := postgres.Install(t.Context(), d.as(dba).conn, o); err != nil {
				t.Fatal(err)
			}
		}
	}
	d.exec("alter role " + dbas[0] + " nosuperuser; reassign owned by " + dbas[1] + " to tabowner; drop owned by " + dbas[1] + "; drop role " + dbas[1])
	d.wantSound(fence.LevelEnforced)
	d.as("tabowner").ok("create table parts_9 partition of parts for values in (9); create temp table x ()")
	d.as("tabowner").fails("create trigger t after insert on fence.protecting for each statement execute function suppress_redundant_updates_trigger()", "42501")
	d.as(dbas[0]).fails("create or replace function fence._name(oid) returns text language sql as 'select null::text'", "42501")
	if err := postgres.Uninstall(t.Context(), d.admin, "invoices", false); err != nil {
		t.Error(err)
	}
	d.exec("drop role " + dbas[0])
}

func TestGuardThatLostItsMarksDoesNotLookFresh(t *testing.T) {
	t.Parallel()
	guarded(t).as("postgres").fails("drop table fence.high_water", "TF006")
	for _, tables := range []string{
		"fence.high_water", "fence.settings",
		"fence.high_water, fence.settings, fence.protected, fence.protecting, fence.report, fence.report_queue, " +
			"fence.maintenance_log, fence.resets, fence.bulk_claims",
	} {
		d := owned(t)
		d.install(t, guards[0])
		d.exec(enter(50))
		d.exec("drop table " + tables + " cascade") // as a generated migration would
		_, err := postgres.Status(t.Context(), d.admin)
		wantText(t, hint.Of(err), "fence install.*fence raise")
		for range 2 {
			if r := d.install(t, guards[0]); !finds(r, fence.Broken, "guard", "marks were lost") {
				t.Errorf("without %s: findings %v", tables, r.Findings)
			}
		}
		if _, err := postgres.Raise(t.Context(), d.admin, "", 51); err != nil {
			t.Fatal(err)
		}
		d.wantSound(fence.LevelWhilePrivileges)
		d.app().fails(enter(49), "TF001")
		d.app().ok(enter(51) + set(51))
	}
}
