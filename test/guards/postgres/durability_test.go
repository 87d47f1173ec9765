package postgres_test

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
)

func TestCrashKeepsAsynchronousAndPreparedMarks(t *testing.T) {
	d := guarded(t)
	d.app().ok("begin; " + enter(42) + set(42) + "select fence.enter('invoices/B', 42); commit")
	// Kill the server just after it has acknowledged 43, while a late writer is in progress.
	a, b := d.app(), d.app()
	// A crash loses a session's asynchronous commits, but never a mark.
	server.Run(t, "psql", "-c", "alter system set wal_writer_delay = '10s'", "-c", "select pg_reload_conf()")
	b.ok("set synchronous_commit = off")
	a.ok("begin; select fence.enter('invoices/C', 41); update invoices set amount = 41 where id = 'C'")
	// Include a prepared transaction that has only read its mark.
	p := d.app()
	p.ok("begin; select fence.enter('invoices/B', 42); update invoices set amount = 42 where id = 'B'; prepare transaction 'p-" + d.name + "'")
	b.ok("begin; " + enter(43) + set(43) + "commit")
	server.Crash(t)
	server.Run(t, "psql", "-c", "alter system reset wal_writer_delay", "-c", "select pg_reload_conf()")
	*d = database{t, d.name, server.Connect(t, "postgres", d.name)}
	next := d.app().start("begin; select fence.enter('invoices/B', 43); update invoices set amount = 43 where id = 'B'; commit").blocked()
	d.exec("commit prepared 'p-" + d.name + "'")
	next.ok()
	d.want("select amount::text from invoices where id = 'B'", "43")
	d.wantMark("invoices/A", "43")
	d.wantMark("invoices/C", "")
	d.want("select amount::text from invoices where id = 'A'", "43")
	d.app().fails("begin; "+enter(42), "TF001")
}

func TestDumpKeepsGuardAndMarks(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.app().ok("begin; " + enter(42) + set(42) + "commit")
	d.exec("create materialized view seen as select count(*) from invoices") // which is refreshed last
	for _, format := range []string{"custom", "plain"} {
		t.Run(format, func(t *testing.T) {
			out := server.Run(t, "pg_dump", "-U", "tabowner", "-F", format, d.name) // the tables' owner, who is not a superuser
			file := writeFile(t, out)
			into := server.Database(t, "")
			server.Feed(t, file, map[string][]string{
				"custom": {"pg_restore", "--single-transaction", "-d", into},
				"plain":  {"psql", "-X", "-q", "--single-transaction", "-v", "ON_ERROR_STOP=1", "-d", into},
			}[format]...)
			r := &database{t, into, server.Connect(t, "postgres", into)}
			r.wantSound(fence.LevelEnforced)
			app := r.app()
			app.fails("begin; "+enter(41)+set(41), "TF001")
			app.fails("update parts_1 set v = 9", "TF002")
			app.ok("begin; " + enter(42) + set(7) + "commit")
			r.as("tabowner").fails("alter table invoices disable trigger fence_row", "TF006")
			r.as("tabowner").fails("begin; set local session_replication_role = replica; update invoices set amount = 1", "TF002")
			r.install(t, guards[0]) // the restored guard can still be upgraded
		})
	}
}

// A schema-only dump, as for logical replication, has the guard without its data. That guard accepts no token and no
// raise until it is reinstalled.
func TestSchemaOnlyDumpAdmitsNoToken(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	file := writeFile(t, server.Run(t, "pg_dump", "--schema-only", d.name))
	into := server.Database(t, "")
	server.Feed(t, file, "psql", "-X", "-q", "-v", "ON_ERROR_STOP=1", "-d", into)
	r := &database{t, into, server.Connect(t, "postgres", into)}
	app := r.app()
	app.fails("begin; "+enter(41), "TF005")
	const says = "the guard was copied here without its data"
	_, floor := postgres.Floor(context.Background(), r.admin)
	_, verify := postgres.Verify(context.Background(), r.admin)
	_, all := postgres.Raise(context.Background(), r.admin, "", 50)
	_, one := postgres.Raise(context.Background(), r.admin, "invoices/A", 50)
	for _, err := range []error{floor, verify, all, one} {
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %q", err, says)
		}
	}
	for i, o := range guards {
		if found := finds(r.install(t, o), fence.Broken, "public.lines", "is not registered"); found != (i < 1) {
			t.Errorf("with %d tables installed: lines is found: %v", i+1, found)
		}
	}
	r.wantSound(fence.LevelNone)
	r.exec("select fence.raise(null, 50)")
	r.wantSound(fence.LevelEnforced)
	app.fails("begin; "+enter(41), "TF001")
}

// The dump of one table has its triggers but not the schema fence. The triggers cannot be created, so the table is
// restored unguarded, and Verify reports that no guard is installed. Restoring the data into a guarded table fails.
func TestDumpOfOneTableIsUnguarded(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	out := server.Run(t, "pg_dump", "-F", "custom", "-t", "plain", "-t", "lines", d.name)
	file := writeFile(t, out)
	into := server.Database(t, "")
	server.Feed(t, file, "sh", "-c", "pg_restore -d "+into+" || true") // ignore its errors
	r := &database{t, into, server.Connect(t, "postgres", into)}
	r.app().ok("update lines set v = 9") // nothing guards it
	if _, err := postgres.Verify(context.Background(), r.admin); err != postgres.ErrNotInstalled {
		t.Errorf("verify: %v, want %v", err, postgres.ErrNotInstalled)
	}
	// Data alone, into the guarded database: rejected, also with triggers disabled.
	out = server.Run(t, "pg_dump", "-F", "custom", "--data-only", "-t", "invoices", d.name)
	file = writeFile(t, out)
	for _, options := range []string{"", "--disable-triggers"} {
		server.Feed(t, file, "sh", "-c", "! pg_restore --exit-on-error "+options+" -d "+d.name)
	}
	d.want("select count(*)::text from invoices", "3")
}

// A database restored from an older backup accepts older tokens until its marks are raised.
func TestOlderBackupAcceptsOldTokensUntilRaised(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	d := guarded(t)
	app := d.app()
	app.ok("begin; " + enter(41) + set(41) + "commit")
	file := writeFile(t, server.Run(t, "pg_dump", "-F", "custom", d.name))
	app.ok("begin; " + enter(42) + set(42) + "commit")

	into := server.Database(t, "")
	server.Feed(t, file, "pg_restore", "--exit-on-error", "-d", into)
	r := &database{t, into, server.Connect(t, "postgres", into)}
	app = r.app()
	app.ok("begin; " + enter(41) + set(41) + "commit") // stale, but the restored guard cannot tell
	if n, err := postgres.Raise(ctx, r.admin, "", 43); err != nil || n != 1 {
		t.Fatal(n, err)
	}
	app.fails("begin; "+enter(42), "TF001")
	e := app.fails("begin; select fence.enter('never seen', 42)", "TF001")
	if e.Message != "fence stale token=42 high_water=43 resource=never seen" {
		t.Errorf("message %q", e.Message)
	}
	app.ok("begin; " + enter(43) + set(43) + "commit")
}

// A standby has the marks with the data. It admits no writer until it is promoted, and then rejects stale tokens.
func TestPromotedStandbyRejectsStaleTokens(t *testing.T) {
	d := guarded(t)
	d.app().ok("begin; " + enter(41) + set(41) + "commit")
	standby := server.Standby(t)
	d.app().ok("begin; " + enter(42) + set(42) + "commit")
	s := &database{t, d.name, standby.Connect(t, "postgres", d.name)}
	s.until("select amount::text from invoices where id = 'A'", "42")
	app := &session{s, standby.Connect(t, "app", d.name)}
	app.fails("begin; "+enter(42), "25006") // a read-only transaction
	app.fails("begin; "+enter(41), "TF001")
	standby.Promote(t)
	app.fails("begin; "+enter(41)+set(41), "TF001")
	app.fails(set(41), "TF002")
	app.ok("begin; " + enter(42) + set(43) + "commit")
	s.wantMark("invoices/A", "42")
	s.wantSound(fence.LevelEnforced)
}

// A transaction that raises a mark commits synchronously, whenever it turns synchronous_commit off.
func TestRaiseWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec(`create table committed (how text); create table last (n int); grant all on committed, last to app;
		create function note() returns trigger language plpgsql as $$ begin insert into committed values (current_setting('synchronous_commit')); return null; end $$;
		create constraint trigger note after insert on last deferrable initially deferred for each row execute function note()`)
	for i, sql := range []string{
		"begin; set local synchronous_commit = off; " + enter(42) + "insert into last values (1); commit",
		"begin; " + enter(43) + "set local synchronous_commit = off; insert into last values (1); commit",
		"begin; " + enter(43) + "set local synchronous_commit = off; insert into last values (1); commit", // raises nothing
	} {
		d.app().ok(sql)
		d.want("select string_agg(how, ' ') from committed", []string{"local", "local local", "local local off"}[i])
	}
	// So does one that raises only the minimum mark.
	d.as("postgres").ok("begin; set local synchronous_commit = off; select fence.raise(null, 40); insert into last values (1); commit")
	d.want("select string_agg(how, ' ') from committed", "local local off local")
}

// Rows that logical replication applies were checked on the publisher. The marks are replicated with them, and the
// subscriber checks its local writers.
func TestLogicalReplicationCarriesMarks(t *testing.T) {
	t.Parallel()
	from, to := guarded(t), guarded(t)
	from.app().ok("begin; " + enter(42) + set(42) + "commit")
	// The subscriber starts with its own marks.
	from.exec("create publication p for table invoices, fence.high_water")
	to.subscribe(from, false)
	from.app().ok("begin; select fence.enter('invoices/N', 43, 'b'); insert into invoices values ('N', 1); update invoices set amount = 2 where id = 'N'; commit")
	to.until("select coalesce((select amount from invoices where id = 'N'), 0)::text", "2")
	to.wantMark("invoices/N", "43")
	app := to.app()
	app.fails("update invoices set amount = 3 where id = 'N'", "TF002")
	app.fails("begin; select fence.enter('invoices/N', 42)", "TF001")
	if r := to.wantSound(fence.LevelEnforced); !finds(r, fence.Note, "s", "subscription") {
		t.Errorf("findings %v", r.Findings)
	}
	if major(to.admin) < 15 { // the rest needs disable_on_error
		return
	}
	// Rows that a trigger adds on the subscriber were never checked.
	for _, d := range []*database{from, to} {
		d.exec("create table payments (id int primary key)")
	}
	to.exec(`create function book() returns trigger language plpgsql as $$ begin update public.invoices set amount = 5; return null; end $$;
		create trigger book after insert on payments for each row execute function book(); alter table payments enable always trigger book`)
	from.exec("alter publication p add table payments")
	to.exec("alter subscription s refresh publication with (copy_data = false)")
	to.exec("alter subscription s set (disable_on_error = true)")
	from.exec("insert into payments values (1)")
	to.until("select subenabled::text from pg_subscription where subslotname = 's_"+to.name+"'", "false")
	to.want("select max(amount)::text from invoices", "2")
	// The subscriber takes over from the publisher.
	app.ok("begin; select fence.enter('invoices/N', 44); update invoices set amount = 4 where id = 'N'; commit")
}

// subscribe subscribes d to publication p of another database. If copied is set, existing rows are copied too.
func (d *database) subscribe(from *database, copied bool) {
	d.t.Helper()
	// Both databases are on one server, so the slot must be created separately.
	from.exec("select pg_create_logical_replication_slot('s_" + d.name + "', 'pgoutput')")
	d.exec("create subscription s connection '" + server.URL(d.t, "postgres", from.name) + "' publication p with (create_slot = false, slot_name = 's_" + d.name + "', copy_data = " + strconv.FormatBool(copied) + ")")
	d.t.Cleanup(func() {
		d.exec("alter subscription s disable; alter subscription s set (slot_name = none); drop subscription s")
		// The WAL sender can outlive the subscription, and a slot in use cannot be dropped.
		d.until("select count(pg_terminate_backend(active_pid))::text from pg_replication_slots where slot_name = 's_"+d.name+"' and active", "0")
		from.exec("select pg_drop_replication_slot('s_" + d.name + "')")
	})
}
