package redis_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/redistest"
)

// dumpCommands returns the commands that recreate a server's libraries, strings and hashes. Unlike an RDB file, they load
// into any version of the server.
func dumpCommands(t *testing.T, rdb *goredis.Client) []byte {
	var commands [][]any
	libraries, err := rdb.FunctionList(t.Context(), goredis.FunctionListQuery{WithCode: true}).Result()
	testkit.Must(t, err)
	for _, library := range libraries {
		commands = append(commands, []any{"FUNCTION", "LOAD", library.Code})
	}
	keys, err := rdb.Keys(t.Context(), "*").Result()
	testkit.Must(t, err)
	for _, key := range keys {
		if value, err := rdb.Get(t.Context(), key).Result(); err == nil {
			commands = append(commands, []any{"SET", key, value})
			continue
		}
		fields, err := rdb.HGetAll(t.Context(), key).Result()
		testkit.Must(t, err)
		for field, value := range fields {
			commands = append(commands, []any{"HSET", key, field, value})
		}
	}
	dump, err := json.Marshal(commands)
	testkit.Must(t, err)
	return dump
}

func TestStoredGuardOfAReleaseKeepsMarks(t *testing.T) { guardtest.EachRelease(t, upgradeFrom) }

func upgradeFrom(t *testing.T, commit string) {
	var commands [][]any
	testkit.Must(t, json.Unmarshal(testbin.StoredFile(t, "redis", commit, func(binary string) []byte {
		server := redistest.Start(t, redistest.Durable...)
		for _, args := range [][]string{{"install"}, {"raise", "--to=30"}, {"raise", "--to=42", "--resource", resource}} {
			guardtest.Fence(t, binary, nil, append(args, "redis://"+server.Addr())...)
		}
		return dumpCommands(t, server.Client(t))
	}), &commands))
	server := redistest.Start(t, redistest.Durable...)
	g := guard{t, server.Client(t)}
	for _, command := range commands {
		testkit.Must(t, g.rdb.Do(t.Context(), command...).Err())
	}
	for _, upgraded := range []bool{false, true} {
		exact := upgraded || slices.Index(testbin.Releases, commit) >= 3 // since v0.4.0
		inspect := redis.Verify
		if upgraded {
			inspect = redis.Install
		}
		got, err := inspect(t.Context(), g.rdb)
		warned := slices.ContainsFunc(got.Findings, func(f fence.Finding) bool { return strings.Contains(f.Text, "rounds") })
		if err != nil || got.Level != fence.LevelCooperative || got.Highest != 42 || got.Least != 30 || warned == exact {
			t.Errorf("upgraded %t: %+v, %v", upgraded, got, err)
		}
		g.fails(g.exec(41, "a", "SET", "late"), "FENCESTALE")
		g.fails(g.call("{unclaimed}:fence", "{unclaimed}:doc", 29, "a", "SET", "late"), "FENCESTALE")
		g.ok(g.exec(42, "b", "SET", 1<<53))
		g.fails(g.exec(42, "c", "SET", "late"), "FENCECONFLICT")
		ctx := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 42})
		n, err := fenceredis.Exec(ctx, g.rdb, resource, fenceredis.Key(resource, "doc"), "INCR").Int64()
		if err != nil || (n == 1<<53+1) != exact {
			t.Errorf("upgraded %t: INCR returned %d, %v", upgraded, n, err)
		}
		guardtest.Fence(t, testbin.Oldest(t), nil, "floor", "redis://"+server.Addr())
	}
}
