package sqlite_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestPruneRemovesOnlyOldMarksFromEveryPage(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	t.Parallel()
	d := guarded(t, "wal")
	d.ok(`with recursive n (i) as (select 1 union all select i + 1 from n where i < 12000)
		insert into fence_high_water (resource, token, raised_at)
		select 'order/' || i, i, strftime('%Y-%m-%dT%H:%M:%fZ', 'now', iif(i <= 11000, '-2 hours', '-1 minute')) from n`)
	f := contract.NewPruner(t, d.contract())
	f.Finish("newest")
	want := fence.Pruned{Marks: 12001, Prunable: 11000, Removed: 11000, Least: 11001}
	got := f.MustPrune(fence.Prune{OlderThan: time.Hour, OnlyCluster: true})
	if got != want || f.State() != fmt.Sprint(1001, 11001) {
		t.Errorf("got %+v and the state %s, want %+v", got, f.State(), want)
	}
}

func TestReleasedGuardIsPrunedWithoutAnUpgrade(t *testing.T) {
	t.Parallel()
	guardtest.EachDistinctRelease(t, "sqlite", func(t *testing.T, commit string) {
		g, released := guardedBy(t, commit).contract(), testbin.Oldest(t)
		contract.PruneAfterRelease(t, g, released)
		guardtest.Fence(t, released, nil, "verify", g.Target, "--static")
	})
}
