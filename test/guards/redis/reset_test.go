package redis_test

import (
	"context"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestResetLowersOnlyUnissuedMarks(t *testing.T) {
	t.Parallel()
	g, server := guarded(t)
	guardtest.CheckReset(t, "redis://"+server.Addr(), nil, func(ctx context.Context) error { return fenceredis.Seal(ctx, g.rdb) })
}

func TestResetCoversAllPrimaries(t *testing.T) {
	t.Parallel()
	servers, nodes := startCluster(t)
	nodes[0].ok(second(redis.Install(t.Context(), nodes[0].rdb)))
	all := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{servers[0].Addr()}})
	defer all.Close()
	guardtest.CheckReset(t, "redis://"+servers[0].Addr(), nil, func(ctx context.Context) error {
		return fenceredis.Seal(ctx,
			all)
	})

	nodes[0].ok(nodes[0].rdb.ClusterDelSlots(t.Context(), 7).Err())
	nodes[0].fails(second(redis.Floor(t.Context(), nodes[0].rdb)), "no primary serves slot 7")
	nodes[0].fails(second(redis.Raise(t.Context(), nodes[0].rdb, "", 500)), "no primary serves slot 7")
}

func TestLostMarksAreReportedUntilRaised(t *testing.T) {
	t.Parallel()
	g, _ := guarded(t)
	ctx := t.Context()
	wantLevel := func(want fence.Level) func(redis.Inspection, error) {
		return func(got redis.Inspection, err error) {
			t.Helper()
			if err != nil || got.Level != want {
				t.Fatalf("%+v, %v; want %s", got, err, want)
			}
		}
	}
	repair := func() {
		t.Helper()
		wantLevel(fence.LevelNone)(redis.Install(ctx, g.rdb))
		wantLevel(fence.LevelNone)(redis.Install(ctx, g.rdb))
		g.ok(second(redis.Raise(ctx, g.rdb, "", 51)))
		wantLevel(fence.LevelCooperative)(redis.Verify(ctx, g.rdb))
	}
	g.ok(g.rdb.FlushAll(ctx).Err())
	wantLevel(fence.LevelNone)(redis.Verify(ctx, g.rdb))
	repair()

	g.ok(g.rdb.FunctionFlush(ctx).Err())
	g.fails(second(redis.Verify(ctx, g.rdb)), "lost its marks")
	repair()

	g.ok(redis.Uninstall(ctx, g.rdb, true))
	wantLevel(fence.LevelCooperative)(redis.Install(ctx, g.rdb))
}
