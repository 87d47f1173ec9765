package postgres_test

import (
	"context"
	dbsql "database/sql"
	"errors"
	"fmt"
	"os"
	osexec "os/exec"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/prunetest"
	"github.com/highwater/highwater/fence/internal/sealtest"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func (d *database) prunable(owner string) prunetest.Guard {
	db, url := server.Open(d.t, "app", d.name), target(d.t.(*testing.T), owner, d.name)
	levels := []dbsql.IsolationLevel{dbsql.LevelReadCommitted, dbsql.LevelRepeatableRead, dbsql.LevelSerializable}
	return prunetest.Guard{
		NewCluster: clienttest.New, Target: url,
		Prune: func(ctx context.Context, p fence.Prune) (fence.Pruned, error) {
			conn, err := pgx.Connect(ctx, url)
			if err != nil {
				return fence.Pruned{}, err
			}
			defer conn.Close(ctx)
			return postgres.Prune(ctx, conn, p)
		},
		InTx: func(ctx context.Context, n int, inside func()) error {
			options := &dbsql.TxOptions{Isolation: levels[n%len(levels)]}
			return fence.InTx(ctx, db, options, func(*dbsql.Tx) error { inside(); return nil })
		},
		State:       func() string { return d.text(marksAndLeast) },
		AllowInsert: func() { d.install(d.t, shared("invoices", "amount")) },
	}
}

const marksAndLeast = "select (select count(*) from fence.high_water) || ' ' || s.least from fence.settings s"

func TestPruneKeepsRejectionsAndLiveLeases(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	prunetest.Run(t, d.prunable("postgres"))
	d.wantSound(fence.LevelEnforced)
	admin := d.as("postgres")
	admin.fails("delete from fence.high_water where token < (select s.least from fence.settings s)", "TF006")
	admin.fails("set local fence.pruning = 'on'; delete from fence.high_water", "TF006")
}

// The claim finds no mark, and reads the floor only after the prune that gives it one.
func TestClaimThatRacesAPruneIsAdmitted(t *testing.T) {
	t.Parallel()
	d := pausing(t, "IF «p_wait» THEN")
	f := prunetest.New(t, d.prunable("postgres"))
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
	f := prunetest.New(t, d.prunable("postgres"))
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

func TestSubscriberFollowsAPruneOnlyWithTheFloor(t *testing.T) {
	t.Parallel()
	for tables, marks := range map[string]string{"fence.high_water": "4", "fence.high_water, fence.settings": "3"} {
		from, to := guarded(t), guarded(t)
		from.exec("create publication p for table " + tables)
		to.subscribe(from, false)
		f := prunetest.New(t, from.prunable("postgres"))
		live, late := f.Acquire("live")[0], f.Finish("old")
		f.Finish("old")
		f.Finish("newest")
		f.MustPrune(fence.Prune{})
		f.Finish("after")
		to.until("select count(*)::text from fence.high_water where resource = 'after'", "1")
		to.want("select count(*)::text from fence.high_water", marks)
		f.Guard = to.prunable("postgres")
		f.Want(nil, live)
		f.Want(fence.ErrFenced, late)
		f.WantRefusal(fence.Prune{}, "subscription")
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
	f := prunetest.New(t, d.prunable("tabowner"))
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

func TestPruneWaitsForTransactionsAsLongAsItIsTold(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	f := prunetest.New(t, d.prunable("postgres"))
	f.Finish("old")
	f.Finish("newest")
	writer := d.app()
	writer.ok("begin; " + claim("open", int(f.Acquire("open")[0].Number)))
	_, err := f.Prune(t.Context(), fence.Prune{Cluster: f.Cluster, LockTimeout: time.Millisecond})
	if !errors.Is(err, fence.ErrBusy) || !strings.Contains(hint.Of(err), "--lock-timeout") {
		t.Errorf("Prune: %v with the hint %q, want ErrBusy and a hint at --lock-timeout", err, hint.Of(err))
	}
	pruned := make(chan fence.Pruned, 1)
	go func() { pruned <- f.MustPrune(fence.Prune{LockTimeout: time.Minute}) }()
	d.until(`select count(*)::text from pg_locks where not granted and relation = 'fence.settings'::regclass and pid in (
		select pid from pg_stat_activity where datname = current_database() and query_start < now() - interval '1.5 s')`, "1")
	writer.ok("commit")
	if got := <-pruned; got.Removed != 1 {
		t.Errorf("Prune = %+v, want 1 removed", got)
	}
}

// Writers queue behind the prune's lock, so the server must not keep waiting for it.
func TestInterruptedPruneSaysSoAndLeavesNoWaiter(t *testing.T) {
	t.Parallel()
	d, binary := guarded(t), testbin.Current(t)
	endpoint := sealtest.StartCluster(t, binary)
	g := d.prunable("postgres")
	g.NewCluster = func(t testing.TB) *client.Client {
		c, err := client.New(client.Config{Endpoints: []string{endpoint}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	f := prunetest.New(t, g)
	f.Finish("old")
	f.Finish("newest")
	d.app().ok("begin; " + claim("open", int(f.Acquire("open")[0].Number)))
	var out strings.Builder
	prune := osexec.CommandContext(t.Context(), binary, "fence", "prune", g.Target, "--endpoints", endpoint,
		"--older-than=0d", "--lock-timeout=1h")
	prune.Stderr = &out
	if err := prune.Start(); err != nil {
		t.Fatal(err)
	}
	const waiters = `select count(*)::text from pg_locks
		where not granted and database = (select oid from pg_database where datname = current_database())`
	d.until(waiters, "1")
	prune.Process.Signal(os.Interrupt)
	if err := prune.Wait(); err == nil || !strings.Contains(out.String(), "failed: interrupted\nhint: the guard is consistent") {
		t.Errorf("fence prune: %v, %q; want it to say that it was interrupted", err, out.String())
	}
	d.until(waiters, "0")
}
