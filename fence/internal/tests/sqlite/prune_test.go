package sqlite_test

import (
	"context"
	"database/sql"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/internal/prunetest"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func (d *database) prunable() prunetest.Guard {
	return prunetest.Guard{
		NewCluster: clienttest.New, Target: "sqlite:" + d.file, OneWriter: true,
		Prune: func(ctx context.Context, p fence.Prune) (fence.Pruned, error) { return sqlite.Prune(ctx, d.db, p) },
		InTx: func(ctx context.Context, _ int, inside func()) error {
			return fencesqlite.InTx(ctx, d.db, func(*sql.Tx) error { inside(); return nil })
		},
		State: func() string {
			return d.text("select (select count(*) from fence_high_water) || ' ' || least from fence_settings")
		},
		AllowInsert: func() {
			o := guards[0]
			o.Exemptions = &sqlite.Exemptions{AllowInsert: true}
			d.install(o)
		},
	}
}

func TestPruneKeepsRejectionsAndLiveLeases(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	d := guarded(t, "wal")
	prunetest.Run(t, d.prunable())
	d.fails("delete from fence_high_water", "TF006")
}

func TestPruneRemovesOnlyOldMarksFromEveryPage(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	d := guarded(t, "wal")
	d.ok(`with recursive n (i) as (select 1 union all select i + 1 from n where i < 12000)
		insert into fence_high_water (resource, token, raised_at)
		select 'order/' || i, i, strftime('%Y-%m-%dT%H:%M:%fZ', 'now', iif(i <= 11000, '-2 hours', '-1 minute')) from n`)
	f := prunetest.New(t, d.prunable())
	f.Finish("newest")
	want := fence.Pruned{Marks: 12001, Prunable: 11000, Removed: 11000, Least: 11001}
	got := f.MustPrune(fence.Prune{OlderThan: time.Hour, OnlyCluster: true})
	if got != want || f.State() != fmt.Sprint(1001, 11001) {
		t.Errorf("got %+v and the state %s, want %+v", got, f.State(), want)
	}
}

func TestReleasedGuardIsPrunedWithoutAnUpgrade(t *testing.T) {
	t.Parallel()
	testbin.EachRelease(t, func(t *testing.T, _, released string) {
		g := unguarded(t, "delete").prunable()
		run := func(args ...string) {
			if out, err := exec.Command(released, args...).CombinedOutput(); err != nil {
				t.Fatalf("%v: %v\n%s", args, err, out)
			}
		}
		run("fence", "install", g.Target, "--table", guards[0].Table, "--resource", guards[0].Resource)
		prunetest.AfterRelease(t, g, released)
		run("fence", "verify", g.Target, "--static")
	})
}
