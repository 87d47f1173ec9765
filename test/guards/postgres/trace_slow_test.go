//go:build slow

package postgres_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestTraceSeesEveryWayToWrite(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("grant create on database " + d.name + " to tabowner")
	app, url := d.app(), server.Bouncer(t, 2, "tabowner")("tabowner", d.name)
	trace := guardtest.StartTrace(t, url)
	guardtest.StartTrace(t, url, "--", "true").Want(1, "", "another trace")
	app.ok(enter(42) + "update parts set v = 1 where id = 'A'; update parts_1 set v = 2 where id = 'A'; truncate plain")
	for i := range 300 { // the claims are spread over the guard's settings
		app.ok(fmt.Sprintf("select fence.enter('job/%d', 1); insert into plain values ('%[1]d')", i))
	}
	app.ok("begin; " + enter(42) + "delete from plain; prepare transaction 'traced'")
	app.ok("commit prepared 'traced'")
	d.exec("create index concurrently on plain (amount)")
	trace.Stop(0, "parts update 2/0, parts_1 update 1/0, plain insert 300/0, plain delete 300/0, plain truncate 1/0")

	trace = guardtest.StartTrace(t, url, "--ignore=parts")
	app.ok("begin; savepoint s; " + enter(42) + "rollback to s; delete from plain where false; commit")
	d.exec("set local session_replication_role = replica; insert into plain values ('A')")
	d.exec("create table parts_3 partition of parts for values in (3)")
	trace.Stop(1, "plain insert 0/1, plain delete 0/1", `"statement":"[^"]*where false`, `"causes":\[\]`)
}

func TestTraceAllowsDumpsAndNamesIgnoredChildren(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("set local role tabowner; create table child () inherits (plain)")
	trace := guardtest.StartTrace(t, target(t, "postgres", d.name), "--ignore=plain")
	server.Run(t, "pg_dump", "--username=tabowner", d.name)
	trace.Stop(75, "", `"ignored":\["public.child","public.plain"\]`)
}

func TestTraceNamesTheTablesThatItCannotSee(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("grant create on database " + d.name + " to tabowner; create schema other; create table other.plain ()")
	url := target(t, "tabowner", d.name)
	guardtest.StartTrace(t, url, "--ignore=plain", "--", "true").Want(2, "", "use other.plain or public.plain")
	trace := guardtest.StartTrace(t, url)
	d.app().ok(enter(42) + "update plain set amount = 1")
	d.exec("alter table plain disable trigger all; delete from plain; alter table plain enable trigger all")
	trace.Stop(75, "plain update 1/0", "other.plain could not be watched", "public.plain .* triggers were changed")
}

// The event trigger refuses triggers on child tables, as TimescaleDB does on a hypertable's chunks.
func TestTraceNamesTheTableToIgnoreIfAChildRefusesTriggers(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec(`create table metrics (n int); create schema chunks;
		create table chunks.year () inherits (metrics); create table chunks.day () inherits (chunks.year);
		create function refuse() returns event_trigger language plpgsql as $$ begin
		  if current_query() like '% ON chunks.%' then raise feature_not_supported; end if;
		end $$;
		create event trigger refuse on ddl_command_start when tag in ('CREATE TRIGGER') execute function refuse()`)
	url := target(t, "postgres", d.name)
	guardtest.StartTrace(t, url, "--", "true").Want(75, "", "chunks.day could not be watched.*--ignore public.metrics ")

	trace := guardtest.StartTrace(t, url, "--ignore=public.metrics")
	d.app().ok(enter(42) + "update plain set amount = 1")
	d.exec("create table chunks.next () inherits (metrics); insert into metrics values (1)")
	trace.Stop(0, "plain update 1/0")
}
