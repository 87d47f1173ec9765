package postgres_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
)

// With few marks, the statistics make a sequential scan the cheapest plan.
func TestSerializableTransactionsOnDifferentResourcesDoNotAbortEachOther(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec(claim("invoices/A", 41) + claim("invoices/B", 41))
	d.exec("analyze fence.high_water")
	sessions := map[string]*session{"A": d.app(), "B": d.app()}
	for id, s := range sessions {
		s.ok("begin isolation level serializable; " + claim("invoices/"+id, 42))
	}
	for id, s := range sessions {
		s.ok("insert into lines values ('" + id + "', 9, 0)")
	}
	for _, s := range sessions {
		s.ok("commit")
	}
}

// A backend loads the JIT compiler when it first uses it.
// The test does not run in parallel: its tokens are not sealed, so another test's commit can outdate their snapshots.
func TestTheGuardCompilesNothing(t *testing.T) {
	d := evicting(t, "postgres", long)
	s := d.as("postgres")
	for level, begin := range append([]string{"begin; "}, snapshotLevels...) {
		id := fmt.Sprint("new", level)
		insert := "insert into invoices values ('" + id + "'); "
		s.ok(begin + insert + "rollback")
		s.ok(begin + claim("invoices/"+id, 41) + insert + "commit")
		s.ok(begin + claim("invoices/"+id, 42) + "commit")
		s.fails(begin+"delete from invoices where id = '"+id+"'", "TF002")
	}
	s.ok(crowd("bulk", 42))
	d.admin = s.conn
	d.install(t, guards[2])
	d.status()
	testkit.Must(t, postgres.Uninstall(t.Context(), d.admin, "parts", false))
	const loaded = "select (pg_read_file('/proc/self/maps') ~ 'llvmjit')::text"
	d.want(loaded, "false")
	d.want(loaded, d.text("select pg_jit_available()::text")) // which loads it, if the server has one
}

func TestFirstClaimsShareNoRowLock(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	const locker = "select xmax::text from fence.settings"
	before := d.text(locker)
	d.stall(claim("new/1", 41))
	d.stall(crowd("new/2", 41))
	d.want(locker, before)
}

func TestMinimumMarkRisesOnlyBetweenFirstClaims(t *testing.T) {
	t.Parallel()
	// Logical replication sends the plain UPDATE.
	for _, raise := range []string{"select fence.raise(null, 50)", "update fence.settings set least = 50"} {
		d := guarded(t)
		early, admin := d.stall(claim("early", 41)), d.as("postgres")
		raising := admin.start("begin; " + raise).blocked()
		early.ok("commit")
		raising.ok()
		late := d.app().start(claim("late", 41)).blocked()
		admin.ok("commit")
		wantState(t, "a first claim that waited for "+raise, late.ends(), "TF001")
	}
}

// Up to version 6, first claims share a lock on the settings' row. PostgreSQL grants such locks ahead of a waiting
// UPDATE, so overlapping claims could hold up an upgrade for ever.
func TestFirstClaimsQueueBehindAnUpgrade(t *testing.T) {
	t.Parallel()
	d, g := guardedBy(t, "be07ee1"), guards[0]
	early := d.stall(claim("early", 41))
	upgrade := d.as("postgres").start("begin; " + migration(t, g) + "commit").blocked()
	late := d.app().start(claim("late", 41)).blocked()
	early.ok("commit")
	upgrade.ok()
	late.ok()
	d.wantMark("late", "41")
}
