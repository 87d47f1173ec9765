package redis_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/redistest"
)

// check runs the conformance check with tokens from n.
func check(t *testing.T, server *redistest.Server, n *guardtest.Authority, restart func(testing.TB)) (conform.Report, error) {
	t.Helper()
	p, err := redis.Probe(t.Context(), goredis.NewClient(&goredis.Options{Addr: server.Addr(), MaxRetries: -1}))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := p.Close(); err != nil {
			t.Error(err)
		}
	}()
	return conform.Run(t.Context(), p, n, conform.Options{Resource: "fence-verify", Restart: func(context.Context) error { restart(t); return nil }})
}

func TestConformanceAcrossRestartAndCrash(t *testing.T) {
	_, server := guarded(t)
	n := guardtest.NewAuthority()
	for name, restart := range map[string]func(testing.TB){"restart": server.Restart, "kill -9": server.Crash} {
		r, err := check(t, server, n, restart)
		if err != nil || !r.Holds {
			t.Errorf("%s: %v, failed: %v", name, err, r.Failed())
		}
		if r.Level != fence.LevelCooperative || r.Marks != "keys {resource}:fence of database 0" || len(r.Paths) != 5 {
			t.Errorf("%s: level %s, marks %s, paths %v", name, r.Level, r.Marks, r.Paths)
		}
		if want := (conform.Access{Who: "default", What: "keys ~*", May: "+@all, also bypassing the guard"}); !slices.Contains(r.Access, want) {
			t.Errorf("%s: access %v", name, r.Access)
		}
	}
	if keys := server.Client(t).Keys(t.Context(), "*").Val(); !slices.Equal(keys, []string{"fence:intact"}) {
		t.Errorf("left behind: %q", keys)
	}
}

func TestAcknowledgedMarkSurvivesACrash(t *testing.T) {
	g, server := guarded(t)
	g.ok(g.exec(42, "b", "SET", "v42"))
	server.Crash(t)
	g.rdb = server.Client(t)
	g.want("v42", "42", "b")
	g.fails(g.exec(41, "a", "SET", "late"), "FENCESTALE")
}

func TestDumpContainsMarksAndLibrary(t *testing.T) {
	g, server := guarded(t)
	ctx := t.Context()
	if _, err := redis.Raise(ctx, g.rdb, "", 40); err != nil {
		t.Fatal(err)
	}
	g.ok(g.exec(42, "b", "SET", "v42"))
	g.ok(g.rdb.Save(ctx).Err())
	dump, err := os.ReadFile(filepath.Join(server.Dir(), "dump.rdb"))
	g.ok(err)
	file := filepath.Join(t.TempDir(), "copy.rdb")
	g.ok(os.WriteFile(file, dump, 0o600))
	restored := guard{t, redistest.Start(t, "--dir", filepath.Dir(file), "--dbfilename", "copy.rdb", "--appendonly", "no").Client(t)}
	restored.want("v42", "42", "b")
	restored.fails(restored.exec(41, "a", "SET", "late"), "FENCESTALE fence stale token=41 high_water=42")
	restored.fails(restored.call(fenceredis.MarkKey("new"), fenceredis.Key("new", "doc"), 39, "a", "SET", "late"), "high_water=40")
}

// A script therefore cannot hide a rejection.
func TestScriptsCannotCallTheGuard(t *testing.T) {
	g, _ := guarded(t)
	g.ok(g.exec(42, "b", "SET", "v42"))
	mark, key := fenceredis.MarkKey(resource), fenceredis.Key(resource, "doc")
	_ = g.rdb.Eval(t.Context(), `redis.pcall('FCALL', 'fence_exec', 2, KEYS[1], KEYS[2], 41, 'a', 'SET', 'late') return 'fine'`, []string{mark, key}).Err()
	g.want("v42", "42", "b")
	// In MULTI, a rejection does not affect the other commands.
	_, err := g.rdb.TxPipelined(t.Context(), func(tx goredis.Pipeliner) error {
		tx.Do(t.Context(), "FCALL", "fence_exec", 2, mark, key, 41, "a", "SET", "late")
		tx.Do(t.Context(), "FCALL", "fence_exec", 2, fenceredis.MarkKey("other"), fenceredis.Key("other", "doc"), 43, "a", "SET", "v43")
		return nil
	})
	g.fails(err, "FENCESTALE")
	g.want("v42", "42", "b")
}

func TestLossWithoutAppendOnlyFileIsDetected(t *testing.T) {
	server := redistest.Start(t, "--appendonly", "no")
	g := guard{t, server.Client(t)}
	got, err := redis.Install(t.Context(), g.rdb)
	g.ok(err)
	if got.Level != fence.LevelNone || !slices.Contains(broken(got), "appendonly") {
		t.Errorf("%+v", got)
	}
	g.ok(g.exec(41, "a", "SET", "v41"))
	g.ok(g.rdb.Save(t.Context()).Err())
	n := guardtest.NewAuthority()
	r, err := check(t, server, n, server.Crash)
	if err != nil {
		t.Fatal(err)
	}
	if r.Holds || !failed(r, 2, "enforcement level") || !failed(r, 9, "the store has restarted") || !failed(r, 9, "B writes late, after the restart") {
		t.Errorf("not found: %v", r.Failed())
	}
	g.rdb = server.Client(t)
	g.ok(g.exec(42, "b", "SET", "v42"))
	server.Crash(t)
	g.rdb = server.Client(t)
	g.ok(g.exec(41, "a", "SET", "late"))
}

func failed(r conform.Report, number int, what string) bool {
	return slices.ContainsFunc(r.Failed(), func(x conform.Result) bool {
		return x.Case == number && strings.Contains(x.What, what)
	})
}

// This is why Install rejects such a policy.
func TestKeyEvictionCanRemoveMarks(t *testing.T) {
	g, _ := guarded(t)
	ctx := t.Context()
	g.ok(g.exec(42, "b", "SET", "v42"))
	g.ok(g.rdb.ConfigSet(ctx, "maxmemory-policy", "allkeys-random").Err())
	g.fails(second(redis.Install(ctx, g.rdb)), "maxmemory-policy is allkeys-random")
	g.ok(g.rdb.ConfigSet(ctx, "maxmemory", "3mb").Err())
	for i := 0; g.rdb.Exists(ctx, fenceredis.MarkKey(resource)).Val() == 1; i++ {
		g.ok(g.rdb.Set(ctx, fmt.Sprint("fill", i), make([]byte, 10_000), 0).Err())
		if i > 10_000 {
			t.Fatal("the mark is not evicted")
		}
	}
	g.ok(g.exec(41, "a", "SET", "late"))

	// With noeviction, a full server rejects the call before the mark is raised.
	g.ok(g.rdb.ConfigSet(ctx, "maxmemory-policy", "noeviction").Err())
	g.ok(g.rdb.ConfigSet(ctx, "maxmemory", "1mb").Err())
	g.fails(g.exec(43, "b", "SET", "x"), "OOM")
	if got := g.rdb.HGet(ctx, fenceredis.MarkKey(resource), "token").Val(); got != "41" {
		t.Errorf("mark %s", got)
	}
}

// These are the reasons why the guard is cooperative.
func TestDocumentedBypassesExist(t *testing.T) {
	g, server := guarded(t)
	ctx := t.Context()
	key := fenceredis.Key(resource, "doc")
	g.ok(g.exec(42, "b", "SET", "v42"))

	// A guarded SET needs the SET permission, which also allows a plain one.
	user := func(rules ...any) guard {
		g.ok(g.rdb.Do(ctx, append([]any{"ACL", "SETUSER", "app", "reset", "on", ">s3cret"}, rules...)...).Err())
		app := goredis.NewClient(&goredis.Options{Addr: server.Addr(), Username: "app", Password: "s3cret"})
		t.Cleanup(func() { app.Close() })
		return guard{t, app}
	}
	app := user("~*", "+fcall", "+hmget", "+hset", "+persist")
	app.fails(app.exec(42, "b", "SET", "x"), "script") // the wording varies by server
	app = user("~*", "+fcall", "+hmget", "+hset", "+persist", "(+set ~*)")
	app.fails(app.rdb.Get(ctx, key).Err(), "NOPERM")
	app.ok(app.exec(42, "b", "SET", "v42 again"))
	app.ok(app.rdb.Set(ctx, key, "past the guard", 0).Err())
	g.want("past the guard", "42", "b")

	// A user who may write the mark can lower or delete it.
	app.ok(app.rdb.HSet(ctx, fenceredis.MarkKey(resource), "token", 1).Err())
	g.ok(g.exec(41, "a", "SET", "late"))
	g.ok(g.exec(42, "b", "SET", "v42"))
	g.ok(g.rdb.Del(ctx, fenceredis.MarkKey(resource)).Err())
	g.ok(g.exec(41, "a", "SET", "late"))

	// FLUSHALL or an older backup admits late writes until the marks are raised.
	g.ok(g.exec(42, "b", "SET", "v42"))
	g.ok(g.rdb.FlushAll(ctx).Err())
	if _, err := redis.Raise(ctx, g.rdb, "", 43); err != nil {
		t.Fatal(err)
	}
	g.fails(g.exec(42, "b", "SET", "late"), "FENCESTALE fence stale token=42 high_water=43")
}

func TestVolatileEvictionKeepsMarks(t *testing.T) {
	g, _ := guarded(t, "--maxmemory-policy", "volatile-lru", "--appendonly", "no")
	g.ok(g.exec(42, "b", "SET", "v42", "EX", 3600))
	g.ok(g.rdb.ConfigSet(t.Context(), "maxmemory", "1").Err())
	redistest.Await(t, g.rdb, "INFO stats", "evicted_keys:1")
	g.ok(g.rdb.ConfigSet(t.Context(), "maxmemory", "0").Err())
	g.want("", "42", "b")
	g.fails(g.exec(41, "a", "SET", "late"), "FENCESTALE")
}
