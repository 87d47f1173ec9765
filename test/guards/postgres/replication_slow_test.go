//go:build slow

package postgres_test

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/contract"
)

// A publication of all tables includes the guard's, and the subscriber has its own guard.
func TestLogicalReplicationOfAllTables(t *testing.T) {
	t.Parallel()
	from, to := guarded(t), guarded(t)
	if _, err := postgres.Raise(t.Context(), to.admin, "", 1000); err != nil {
		t.Fatal(err)
	}
	to.app().ok("begin; select fence.enter('invoices/A', 1001); commit")
	// Report mode counts on both sides.
	free := guards[1]
	free.Mode = fence.Report
	for _, d := range []*database{from, to} {
		d.install(t, free)
	}
	from.exec("create publication p for all tables")
	to.subscribe(from, false)
	from.app().ok("begin; select fence.enter('invoices/A', 42); select fence.enter('invoices/B', 43); update invoices set amount = 7 where id = 'A'; commit")
	from.app().ok("begin; select fence.enter('invoices/A', 44); commit")
	for _, d := range []*database{to, from} {
		d.as("tabowner").ok("create table parts_9 partition of parts for values in (9); grant all on parts_9 to app")
		d.install(t, guards[0])
	}
	to.exec("alter subscription s refresh publication with (copy_data = false)")
	from.app().ok("begin; select fence.enter('invoices/A', 45); insert into parts values ('A', 9, 7); commit")
	to.until("select count(*)::text from parts where y = 9", "1")
	from.app().ok("update lines set v = 7 where invoice = 'A'")
	to.until("select (count(*) > 0)::text from lines where v = 7", "true")
	to.want("select count(*)::text from fence.report_queue", "0")
	for _, d := range []*database{to, from} {
		d.app().ok("update lines set v = 8 where invoice = 'A'")
		d.exec("select fence._fold()")
	}
	from.app().ok("update lines set v = 9 where invoice = 'A'")
	to.until("select (count(*) > 0)::text from lines where v = 9", "true")
	to.wantMark("invoices/A", "1001")
	for _, d := range []*database{to, from} {
		d.install(t, guards[1])
	}
	to.wantSound(fence.LevelEnforced)
	if r := from.wantSound(fence.LevelEnforced); !finds(r, fence.Note, "p", "publishes the guard's list of tables") {
		t.Errorf("findings %v", r.Findings)
	}
	from.wantNoCheck()
}

// The guard's installer need not be a superuser, nor own the subscription.
func TestLogicalReplicationToAnOwnersGuard(t *testing.T) {
	t.Parallel()
	from, to := guarded(t), unguarded(t)
	to.exec("grant create on database " + to.name + " to tabowner")
	if _, err := postgres.Install(t.Context(), to.as("tabowner").conn, guards[0]); err != nil {
		t.Fatal(err)
	}
	from.exec("create publication p for table invoices, fence.high_water, fence.settings")
	to.subscribe(from, false)
	from.app().ok(enter(41))
	from.exec("select fence.raise(null, 30)")
	from.app().ok("begin; " + enter(42) + set(7) + "commit")
	to.until("select (count(*) > 0)::text from invoices where amount = 7", "true")
	to.app().fails(enter(41), "TF001")
	to.app().fails(claim("unmarked", 29), "TF001")
}

// A background worker has no command text. One example is a replication worker that fires a trigger which alters a
// table.
func TestBackgroundWorkerCanAlterUnguardedTables(t *testing.T) {
	t.Parallel()
	from, to := guarded(t), guarded(t)
	for _, d := range []*database{from, to} {
		d.exec("create table jobs (id int primary key); create table free (y int)")
	}
	to.exec(`create function work() returns trigger language plpgsql as $$ begin alter table public.free add column done int; return null; end $$;
		create trigger work after insert on jobs for each row execute function work(); alter table jobs enable always trigger work`)
	from.exec("create publication p for table jobs")
	to.subscribe(from, false)
	from.exec("insert into jobs values (1)")
	to.until("select count(*)::text from pg_attribute where attrelid = 'free'::regclass and attname = 'done'", "1")
}

// A subscription's initial copy is merged into an existing guard. That keeps the larger marks, including the minimum
// mark, and its own list of tables.
func TestInitialCopyOfTheGuardsTables(t *testing.T) {
	t.Parallel()
	from, to := guarded(t), guarded(t)
	free := "public." + guards[1].Table
	testkit.Must(t, postgres.Uninstall(t.Context(), to.admin, free, false))
	if _, err := postgres.Raise(t.Context(), from.admin, "", 500); err != nil {
		t.Fatal(err)
	}
	from.exec("create publication p for table fence.settings, fence.high_water, fence.protected")
	to.subscribe(from, true)
	to.until("select (count(*) > 0 and bool_and(srsubstate = 'r'))::text from pg_subscription_rel", "true")
	to.app().fails("begin; select fence.enter('invoices/N', 499)", "TF001")
	to.want("select count(*)::text from fence.protected where relname = '"+free+"'", "0")
	to.as("tabowner").ok("alter table " + free + " add column later int")
	to.wantSound(fence.LevelEnforced)
	// A replicated first mark is not stored below the minimum mark.
	if _, err := postgres.Raise(t.Context(), to.admin, "", 1000); err != nil {
		t.Fatal(err)
	}
	from.app().ok("begin; select fence.enter('invoices/N', 600, 'a'); commit")
	to.until("select coalesce((select token || coalesce(holder, '') from fence.high_water where resource = 'invoices/N'), '')", "1000")
	from.wantNoCheck()
}

// wantNoCheck expects the conformance check to be refused, because it would stop the database's subscribers.
func (d *database) wantNoCheck() {
	d.t.Helper()
	p, err := postgres.Probe(d.t.Context(), d.admin.Config())
	testkit.Must(d.t, err)
	defer p.Close()
	if err := p.Write(d.t.Context(), "insert", "fence-verify/1", "x"); err == nil || !strings.Contains(err.Error(), "stop its subscribers") {
		d.t.Errorf("%v", err)
	}
}

func TestSubscriberFollowsAPruneOnlyWithTheFloor(t *testing.T) {
	t.Parallel()
	for tables, marks := range map[string]string{"fence.high_water": "4", "fence.high_water, fence.settings": "3"} {
		from, to := guarded(t), guarded(t)
		from.exec("create publication p for table " + tables)
		to.subscribe(from, false)
		f := contract.NewPruner(t, from.contract("postgres"))
		live, late := f.Acquire("live")[0], f.Finish("old")
		f.Finish("old")
		f.Finish("newest")
		f.MustPrune(fence.Prune{})
		f.Finish("after")
		to.until("select count(*)::text from fence.high_water where resource = 'after'", "1")
		to.want("select count(*)::text from fence.high_water", marks)
		f.Database = to.contract("postgres")
		f.Want(nil, live)
		f.Want(fence.ErrFenced, late)
		f.WantRefusal(fence.Prune{}, "subscription")
	}
}
