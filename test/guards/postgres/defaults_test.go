package postgres_test

import (
	"testing"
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
