package postgres_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/test/guards/internal/contract"
)

func TestOnlyAPruneCanDeleteMarksBelowTheMinimum(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	f := contract.NewPruner(t, d.contract("postgres"))
	f.Acquire("live") // keeps a mark below the minimum
	f.Finish("old")
	f.Finish("newest")
	f.MustPrune(fence.Prune{})
	admin := d.as("postgres")
	admin.fails("delete from fence.high_water where token < (select s.least from fence.settings s)", "TF006")
	admin.fails("set local fence.pruning = 'on'; delete from fence.high_water", "TF006")
}

// The claim finds no mark, and reads the floor only after the prune that gives it one.
func TestClaimThatRacesAPruneIsAdmitted(t *testing.T) {
	t.Parallel()
	d := pausing(t, "IF «p_wait» THEN")
	f := contract.NewPruner(t, d.contract("postgres"))
	live := f.Acquire("invoices/A")[0]
	f.Finish("old")
	f.Finish("newest")
	d.exec("select pg_advisory_lock(1)")
	waiting := d.app().start(fmt.Sprintf("select fence._claim('invoices/A', %d, null, true)", live.Number)).blocked()
	if r := f.MustPrune(fence.Prune{}); r.Live != 1 {
		t.Errorf("got %+v, want the lease below the floor", r)
	}
	d.exec("select pg_advisory_unlock(1)")
	waiting.ok()
}

func TestSnapshotFromBeforeAPruneMustRetry(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	f := contract.NewPruner(t, d.contract("postgres"))
	for level, begin := range snapshotLevels {
		name := func(s string) string { return fmt.Sprint(s, level) }
		live, seen, unseen := f.Acquire(name("live"))[0], f.Finish(name("seen")), f.Acquire(name("unseen"))[0]
		sessions := map[fence.Token]*session{live: d.app(), seen: d.app(), unseen: d.app()}
		for _, s := range sessions {
			s.ok(begin + "select 1")
		}
		clienttest.Revoke(t, f.Cluster, unseen.Resource)
		f.Finish(unseen.Resource)
		f.Finish("newest")
		f.MustPrune(fence.Prune{})
		for token, s := range sessions {
			s.fails(claim(token.Resource, int(token.Number)), "40001")
		}
		f.Want(nil, live)
		f.Want(fence.ErrFenced, unseen)
	}
}

func TestTruncatedMarksAreReportedUntilRaised(t *testing.T) {
	t.Parallel()
	d := evicting(t, "tabowner", long)
	if s := d.status(); !finds(s.Inspection, fence.Note, "guard", "has no marks") {
		t.Errorf("findings %v, want a note on the missing marks", s.Findings)
	}
	wantLost := func(want bool) {
		t.Helper()
		if s := d.status(); finds(s.Inspection, fence.Broken, "guard", "marks were lost") != want {
			t.Errorf("findings %v, want lost marks: %t", s.Findings, want)
		}
	}
	d.exec("vacuum full fence.high_water")
	d.install(t, guards[0])
	wantLost(false)
	f := contract.NewPruner(t, d.contract("tabowner"))
	for _, repair := range []func(){
		func() { d.exec("alter table fence.high_water enable always trigger fence_never_empty") },
		func() { d.install(t, guards[0]) },
	} {
		d.exec(enter(60))
		d.exec("alter table fence.high_water disable trigger fence_never_empty")
		d.exec("truncate fence.high_water")
		repair()
		d.exec(enter(50))
		wantLost(true)
		f.WantRefusal(fence.Prune{}, "marks were lost")
		d.exec("select fence.raise(null, 50)")
		wantLost(false)
	}
}

func TestPruneIgnoresLeasesThatTheEncodingCannotName(t *testing.T) {
	t.Parallel()
	roles(t)
	const name = "prune_latin1"
	exec(t, server.Connect(t, "postgres", "postgres"), "create database "+name+" encoding 'LATIN1' template template0")
	d := &database{t, name, server.Connect(t, "postgres", name)}
	d.exec("create table invoices (id text primary key); grant all on invoices to app")
	d.install(t, guards[0])
	f := contract.NewPruner(t, d.contract("postgres"))
	live := f.Acquire("café", "plain", "счёт/1", "счёт/2")
	f.Finish("old")
	f.Finish("newest")
	if r := f.MustPrune(fence.Prune{}); r.Removed != 1 {
		t.Errorf("got %+v, want 1 mark removed", r)
	}
	d.want("select string_agg(resource, ' ' order by resource) from fence.high_water", "café newest plain")
	f.Want(nil, live[1])
}
