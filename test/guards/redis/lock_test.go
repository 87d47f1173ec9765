package redis_test

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func (g guard) addWriter(permissions ...any) {
	writer := []any{"ACL", "SETUSER", "app", "on", ">secret", "~{exports/*", "+fcall", "+hmget", "+hset", "+persist"}
	g.ok(g.rdb.Do(g.t.Context(), append(writer, permissions...)...).Err())
}

func TestLockSealsAsAWriter(t *testing.T) {
	g, server := guarded(t)
	g.addWriter()
	guardtest.CheckLockSeal(t, "redis://app:secret@"+server.Addr(), nil, fenceredis.Guard(g.rdb))
}

func TestLockSealsThroughAnyNodeOfACluster(t *testing.T) {
	t.Parallel()
	servers, nodes := startCluster(t)
	nodes[0].ok(second(redis.Install(t.Context(), nodes[0].rdb)))
	for _, g := range nodes {
		g.addWriter("+cluster|slots")
	}
	primary := nodes[nodes[0].rdb.ClusterKeySlot(t.Context(), fenceredis.MarkKey("exports/0")).Val()/8192]
	guardtest.CheckLockSeal(t, "redis://app:secret@"+servers[2].Addr(), nil, fenceredis.Guard(primary.rdb))
}

func TestSealRefusesAPipeline(t *testing.T) {
	g, _ := guarded(t)
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 42})
	if err := fenceredis.Seal(ctx, g.rdb.Pipeline()); err == nil || !strings.Contains(err.Error(), "pipeline") {
		t.Errorf("a seal that was only queued returned %v", err)
	}
}
