package redis_test

import (
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/redistest"
)

func TestMarkAndDataShareASlot(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, append(redistest.Durable, "--cluster-enabled", "yes")...)
	g := guard{t, server.Client(t)}
	g.ok(g.rdb.Do(t.Context(), "CLUSTER", "ADDSLOTSRANGE", 0, 16383).Err())
	redistest.Await(t, g.rdb, "CLUSTER INFO", "cluster_state:ok")
	_, err := redis.Install(t.Context(), g.rdb)
	g.ok(err)
	g.ok(g.exec(42, "b", "SET", "v42"))
	g.fails(g.call(fenceredis.MarkKey(resource), "{other}:doc", 43, "b", "SET", "x"), "CROSSSLOT")
	for _, name := range []string{"a}b", "{a}", "}{", "%}", "x"} {
		mark, key := g.rdb.ClusterKeySlot(t.Context(), fenceredis.MarkKey(name)).Val(), g.rdb.ClusterKeySlot(t.Context(), fenceredis.Key(name, "doc")).Val()
		if mark != key {
			t.Errorf("%q: slots %d and %d", name, mark, key)
		}
	}
	cluster := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{server.Addr()}})
	defer cluster.Close()
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 43})
	g.ok(fenceredis.Seal(ctx, cluster))
	g.ok(fenceredis.Exec(ctx, cluster, resource, fenceredis.Key(resource, "doc"), "SET", "v43").Err())
	g.want("v43", "43", "")
	n, err := redis.Raise(t.Context(), g.rdb, "", 50)
	if err != nil || n != 1 {
		t.Errorf("raised %d, %v", n, err)
	}
	g.fails(g.exec(49, "", "SET", "late"), "FENCESTALE")
}

// startCluster starts three primaries, sorted by address. Resource "b" is on the first and "a" on the second; the
// third has no slots.
func startCluster(t *testing.T) (servers []*redistest.Server, nodes []guard) {
	for i := range 3 {
		server := redistest.Start(t, append(redistest.Durable, "--cluster-enabled", "yes")...)
		g := guard{t, server.Client(t)}
		// Equal epochs are raised in the background, and a former owner with the higher epoch takes a moved slot back.
		g.ok(g.rdb.Do(t.Context(), "CLUSTER", "SET-CONFIG-EPOCH", i+1).Err())
		if i < 2 {
			g.ok(g.rdb.ClusterAddSlotsRange(t.Context(), i*8192, i*8192+8191).Err())
		}
		for _, other := range servers {
			host, port, _ := strings.Cut(other.Addr(), ":")
			g.ok(g.rdb.ClusterMeet(t.Context(), host, port).Err())
		}
		servers, nodes = append(servers, server), append(nodes, g)
	}
	for _, g := range nodes {
		redistest.Await(t, g.rdb, "CLUSTER INFO", "cluster_state:ok")
		for _, other := range nodes {
			redistest.Await(t, g.rdb, "CLUSTER NODES", other.rdb.ClusterMyID(t.Context()).Val())
		}
	}
	return servers, nodes
}

func TestCommandsCoverAllPrimaries(t *testing.T) {
	t.Parallel()
	servers, nodes := startCluster(t)
	ctx, seed, other, empty := t.Context(), nodes[0], nodes[1], nodes[2]
	wantState := func(level fence.Level, least lease.Token) {
		t.Helper()
		got, err := redis.Verify(ctx, seed.rdb)
		if err != nil || got.Level != level || got.Least != least || got.Marks != 2 {
			t.Fatalf("%+v, %v; want %s, minimum mark %d", got, err, level, least)
		}
	}
	seed.ok(second(redis.Install(ctx, seed.rdb)))
	if r, err := check(t, servers[0], &guardtest.Authority{Last: 1000}, func(testing.TB) {}); err != nil || !r.Holds {
		t.Errorf("%v, failed: %v", err, r.Failed())
	}
	seed.ok(seed.call("{b}:fence", "{b}:doc", 41, "w", "SET", "v"))
	seed.ok(second(redis.Raise(ctx, seed.rdb, "a", 900)))
	other.ok(other.call("{a}:fence", "{a}:doc", 900, "w", "SET", "v"))
	if floor, err := redis.Floor(ctx, seed.rdb); err != nil || floor != 900 {
		t.Errorf("floor %d, %v", floor, err)
	}
	if mark, err := redis.Mark(ctx, seed.rdb, "a"); err != nil || mark != (fence.Mark{Number: 900, Holder: "w"}) {
		t.Errorf("mark %v, %v", mark, err)
	}
	if n, err := redis.Raise(ctx, seed.rdb, "", 1000); err != nil || n != 2 {
		t.Errorf("raised %d, %v", n, err)
	}
	other.fails(other.call("{a}:fence", "{a}:doc", 900, "w", "SET", "late"), "FENCESTALE")
	wantState(fence.LevelCooperative, 1000)

	// A new primary has no guard, or one without the minimum mark.
	empty.ok(empty.rdb.FunctionFlush(ctx).Err())
	wantState(fence.LevelNone, 1000)
	seed.fails(second(redis.Raise(ctx, seed.rdb, "", 1000)), servers[2].Addr()+": the server has no guard")
	empty.ok(empty.rdb.FunctionLoad(ctx, redis.Plan()).Err())
	wantState(fence.LevelNone, 0)
	empty.ok(second(redis.Install(ctx, empty.rdb)))
	wantState(fence.LevelCooperative, 1000)

	seed.ok(redis.Uninstall(ctx, seed.rdb, true))
	other.fails(other.call("{a}:fence", "{a}:doc", 1000, "w", "SET", "v"), "Function not found")
	other.fails(other.rdb.HGet(ctx, "{a}:fence", "token").Err(), goredis.Nil.Error())
}

func TestOtherDatabasesOfAClusterAreRefused(t *testing.T) {
	t.Parallel()
	_, nodes := startCluster(t)
	ctx, g := fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 42}), nodes[0]
	g.ok(second(redis.Install(ctx, g.rdb)))
	// Servers before Valkey 9 would refuse the SELECT, which the open connection does not send.
	g.rdb.Options().DB = 2
	const want = "must be 0 in a cluster"
	g.fails(second(redis.Install(ctx, g.rdb)), want)
	g.fails(second(redis.Floor(ctx, g.rdb)), want)
	g.fails(second(redis.Raise(ctx, g.rdb, "", 50)), want)
	g.fails(second(redis.Raise(ctx, g.rdb, "a", 50)), want)
	g.fails(redis.Seal(ctx, g.rdb), want)
}

func TestClusterFailuresNameThePrimary(t *testing.T) {
	t.Parallel()
	servers, nodes := startCluster(t)
	ctx, seed, other := t.Context(), nodes[0], nodes[1]
	other.ok(other.rdb.ConfigSet(ctx, "maxmemory-policy", "allkeys-lru").Err())
	seed.fails(second(redis.Install(ctx, seed.rdb)), servers[1].Addr()+": maxmemory-policy")
	seed.fails(second(redis.Verify(ctx, seed.rdb)), "no guard")

	other.ok(other.rdb.ConfigSet(ctx, "maxmemory-policy", "volatile-lru").Err())
	other.ok(other.rdb.Do(ctx, "ACL", "SETUSER", "default", "-function|load").Err())
	_, err := redis.Install(ctx, seed.rdb)
	seed.fails(err, "function|load")
	seed.fails(err, "already applied on "+servers[0].Addr())

	servers[1].Kill(t)
	seed.fails(second(redis.Floor(ctx, seed.rdb)), "primary")
	seed.fails(second(redis.Raise(ctx, seed.rdb, "", 7)), "primary")
}
