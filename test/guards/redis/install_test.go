package redis_test

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"sync"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/internal/redistest"
)

func broken(r redis.Inspection) (subjects []string) {
	for _, f := range r.Findings {
		if f.Effect == fence.Broken {
			subjects = append(subjects, f.Subject)
		}
	}
	return subjects
}

func TestInstallUpgradeAndUninstallKeepMarks(t *testing.T) {
	server := redistest.Start(t, redistest.Durable...)
	g := guard{t, server.Client(t)}
	ctx := t.Context()
	for what, err := range map[string]error{
		"floor":     second(redis.Floor(ctx, g.rdb)),
		"raise":     second(redis.Raise(ctx, g.rdb, "", 7)),
		"verify":    second(redis.Verify(ctx, g.rdb)),
		"probe":     second(redis.Probe(ctx, g.rdb)),
		"uninstall": redis.Uninstall(ctx, g.rdb, false),
	} {
		if !errors.Is(err, redis.ErrNotInstalled) {
			t.Errorf("%s: %v", what, err)
		}
	}
	got, err := redis.Install(ctx, g.rdb)
	if err != nil || got.Level != fence.LevelCooperative || len(broken(got)) != 0 || !regexp.MustCompile(`^(Redis|Valkey) [0-9]+\.`).MatchString(got.Server) {
		t.Fatalf("%+v, %v", got, err)
	}
	g.ok(g.exec(41, "a", "SET", "v"))

	// Installing over another version keeps the marks.
	if n, err := redis.Raise(ctx, g.rdb, "", 40); err != nil || n != 0 {
		t.Errorf("raised %d, %v", n, err)
	}
	g.ok(g.rdb.FunctionLoadReplace(ctx, strings.ReplaceAll(redis.Plan(), "fence_0", "fence_40")+"-- another version\n").Err())
	if got, err := redis.Verify(ctx, g.rdb); err != nil || got.Level != fence.LevelNone || broken(got)[0] != "guard" {
		t.Errorf("another version: %+v, %v", got, err)
	}
	got, err = redis.Install(ctx, g.rdb)
	if err != nil || got.Level != fence.LevelCooperative || got.Marks != 1 || got.Highest != 41 || got.Least != 40 {
		t.Errorf("%+v, %v", got, err)
	}

	// Uninstalling stops writers, and keeps the marks.
	g.ok(redis.Uninstall(ctx, g.rdb, false))
	g.fails(g.exec(42, "b", "SET", "x"), "ERR Function not found")
	g.fails(second(redis.Floor(ctx, g.rdb)), "no guard")
	got, err = redis.Install(ctx, g.rdb)
	if err != nil || got.Highest != 41 || got.Least != 40 {
		t.Errorf("%+v, %v", got, err)
	}
	g.fails(g.exec(40, "a", "SET", "x"), "FENCESTALE")
	g.ok(redis.Uninstall(ctx, g.rdb, true))
	got, err = redis.Install(ctx, g.rdb)
	if err != nil || got.Marks != 0 || got.Highest != 0 || got.Least != 0 {
		t.Errorf("after --drop-marks: %+v, %v", got, err)
	}
	if list := g.rdb.FunctionList(ctx, goredis.FunctionListQuery{}).Val(); len(list) != 2 { // with the witness
		t.Errorf("libraries: %v", list)
	}
}

func second[T any](_ T, err error) error { return err }

func TestPrintedLibraryWorksAndCannotLowerMarks(t *testing.T) {
	server := redistest.Start(t, redistest.Durable...)
	g := guard{t, server.Client(t)}
	g.ok(g.rdb.FunctionLoad(t.Context(), redis.Plan()).Err())
	g.ok(g.exec(42, "b", "SET", "v42"))
	got, err := redis.Verify(t.Context(), g.rdb)
	if err != nil || got.Level != fence.LevelCooperative {
		t.Errorf("%+v, %v", got, err)
	}
	// Loading it over a raised minimum mark fails.
	if _, err := redis.Raise(t.Context(), g.rdb, "", 60); err != nil {
		t.Fatal(err)
	}
	g.fails(g.rdb.FunctionLoadReplace(t.Context(), redis.Plan()).Err(), "already exists")
	g.fails(g.exec(59, "b", "SET", "x"), "FENCESTALE")
}

func TestRaiseRejectsLowerTokens(t *testing.T) {
	g, server := guarded(t)
	ctx := t.Context()
	g.ok(g.exec(42, "b", "SET", "v42"))
	raise := func(resource string, to lease.Token, want int64) {
		t.Helper()
		if n, err := redis.Raise(ctx, g.rdb, resource, to); err != nil || n != want {
			t.Errorf("raise %q to %d: %d, %v, want %d", resource, to, n, err, want)
		}
	}
	floor := func(want lease.Token) {
		t.Helper()
		if got, err := redis.Floor(ctx, g.rdb); err != nil || got != want {
			t.Errorf("floor %d, %v, want %d", got, err, want)
		}
	}
	raise(resource, 41, 0)
	g.want("v42", "42", "b")
	raise(resource, 42, 0)
	g.want("v42", "42", "b")
	raise(resource, 45, 1)
	g.want("v42", "45", "")
	g.fails(g.exec(44, "b", "SET", "x"), "FENCESTALE fence stale token=44 high_water=45")
	g.ok(g.exec(45, "c", "SET", "v45")) // the first to claim it
	g.fails(g.exec(45, "d", "SET", "x"), "FENCECONFLICT")
	raise("other", 7, 1)
	floor(45)

	// All marks, and the minimum mark.
	raise("", 50, 2)
	raise("", 50, 0)
	raise("", 49, 0)
	raise("new", 50, 0)
	floor(50)
	g.fails(g.exec(49, "b", "SET", "x"), "FENCESTALE fence stale token=49 high_water=50")
	g.fails(g.call("{new}:fence", "{new}:doc", 49, "b", "SET", "x"), "FENCESTALE fence stale token=49 high_water=50 resource=new")
	g.ok(g.call("{new}:fence", "{new}:doc", 50, "b", "SET", "x"))
	server.Crash(t)
	g.rdb = server.Client(t)
	floor(50)
	g.fails(g.call("{newer}:fence", "{newer}:doc", 49, "b", "SET", "x"), "FENCESTALE")
	raise("", 60, 3)

	for field, err := range map[string]error{
		"to":       second(redis.Raise(ctx, g.rdb, "", 0)),
		"resource": second(redis.Raise(ctx, g.rdb, "a//b", 1)),
	} {
		var bad *lease.Error
		if !errors.As(err, &bad) || bad.Field != field {
			t.Errorf("%s: %v", field, err)
		}
	}
}

func TestConcurrentRaisesNeverLowerAMark(t *testing.T) {
	g, _ := guarded(t)
	var all sync.WaitGroup
	for to := range lease.Token(40) {
		all.Go(func() {
			for {
				_, err := redis.Raise(t.Context(), g.rdb, "", to+1)
				if err == nil {
					got, err := redis.Verify(t.Context(), g.rdb)
					if err != nil || got.Least < to+1 {
						t.Errorf("raised to %d: %d, %v", to+1, got.Least, err)
					}
					return
				}
				if !strings.Contains(err.Error(), "already exists") && !strings.Contains(err.Error(), "Library not found") {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if got, err := redis.Floor(t.Context(), g.rdb); err != nil || got != 40 {
		t.Errorf("floor %d, %v", got, err)
	}
}

func TestSettingsThatLoseMarksAreReported(t *testing.T) {
	g, _ := guarded(t)
	ctx := t.Context()
	g.ok(g.exec(42, "b", "SET", "v42"))
	set := func(name, value string) {
		t.Helper()
		g.ok(g.rdb.ConfigSet(ctx, name, value).Err())
	}
	for _, c := range []struct{ name, bad, good string }{
		{"maxmemory-policy", "allkeys-lru", "noeviction"},
		{"maxmemory-policy", "allkeys-lfu", "volatile-lru"},
		{"appendonly", "no", "yes"},
		{"appendfsync", "everysec", "always"},
		{"no-appendfsync-on-rewrite", "yes", "no"},
	} {
		set(c.name, c.bad)
		got, err := redis.Verify(ctx, g.rdb)
		if err != nil || got.Level != fence.LevelNone || len(broken(got)) != 1 || broken(got)[0] != c.name {
			t.Errorf("%s %s: %v %v, %v", c.name, c.bad, got.Level, broken(got), err)
		}
		_, err = redis.Install(ctx, g.rdb)
		if refused := err != nil; refused != (c.name == "maxmemory-policy") {
			t.Errorf("%s %s: install: %v", c.name, c.bad, err)
		}
		set(c.name, c.good)
	}
	// A TTL on a mark is reported, and the next write removes it.
	g.ok(g.rdb.Expire(ctx, fenceredis.MarkKey(resource), 1<<40).Err())
	if got, err := redis.Verify(ctx, g.rdb); err != nil || strings.Join(broken(got), "") != "marks" {
		t.Errorf("expiry: %v, %v", broken(got), err)
	}
	g.ok(g.exec(42, "b", "SET", "v42"))
	if got, err := redis.Verify(ctx, g.rdb); err != nil || got.Level != fence.LevelCooperative {
		t.Errorf("expiry: %v, %v", broken(got), err)
	}
}

func TestUnreadableSettingsAreReported(t *testing.T) {
	g, server := guarded(t)
	ctx := t.Context()
	g.ok(g.rdb.Do(ctx, "ACL", "SETUSER", "app", "on", ">s3cret", "~*", "+@all", "-config", "-acl").Err())
	app := goredis.NewClient(&goredis.Options{Addr: server.Addr(), Username: "app", Password: "s3cret"})
	defer app.Close()
	got, err := redis.Verify(ctx, app)
	if err != nil || got.Level != fence.LevelCooperative {
		t.Fatalf("%+v, %v", got, err)
	}
	unread := 0
	for _, f := range got.Findings {
		if f.Effect == fence.Weakens && strings.Contains(f.Text, "cannot be read by this user") {
			unread++
		}
	}
	if unread != 2 {
		t.Errorf("%+v", got.Findings)
	}
}

func TestReplicaKeepsMarksAndRejectsWrites(t *testing.T) {
	t.Parallel()
	g, server := guarded(t)
	ctx := t.Context()
	g.ok(g.exec(42, "b", "SET", "v42"))
	host, port, _ := strings.Cut(server.Addr(), ":")
	replica := guard{t, redistest.Start(t, append(redistest.Durable, "--replicaof", host+" "+port)...).Client(t)}
	redistest.Await(t, replica.rdb, "INFO replication", "master_link_status:up")
	replica.want("v42", "42", "b")
	replica.fails(replica.exec(43, "c", "SET", "x"), "READONLY")
	replica.refusesChanges("the server is a replica, not the primary")
	if got, err := redis.Verify(ctx, replica.rdb); err != nil || broken(got)[0] != "role" {
		t.Errorf("%+v, %v", got, err)
	}
	got, err := redis.Verify(ctx, g.rdb)
	if err != nil || got.Level != fence.LevelCooperative || !strings.Contains(got.Findings[1].Text, "one that is promoted") {
		t.Errorf("%+v, %v", got, err)
	}
	// After a promotion, it rejects late writers.
	g.ok(g.rdb.Do(ctx, "WAIT", 1, 0).Err())
	g.ok(replica.rdb.Do(ctx, "REPLICAOF", "NO", "ONE").Err())
	replica.fails(replica.exec(41, "a", "SET", "late"), "FENCESTALE")
}

func (g guard) refusesChanges(why string) {
	ctx := fence.WithToken(context.Background(), fence.Token{Resource: resource, Number: 50})
	g.fails(second(redis.Install(ctx, g.rdb)), why)
	g.fails(second(redis.Raise(ctx, g.rdb, "", 50)), why)
	g.fails(second(redis.Raise(ctx, g.rdb, resource, 50)), why)
	g.fails(second(redis.Reset(ctx, g.rdb, fence.Reset{To: 1})), why)
	g.fails(redis.Seal(ctx, g.rdb), why)
	g.fails(redis.Uninstall(ctx, g.rdb, false), why)
}

func TestSentinelIsNotTakenForThePrimary(t *testing.T) {
	const why = "the address is a Sentinel, not the primary"
	g := guard{t, redistest.Start(t, "--sentinel").Client(t)}
	g.refusesChanges(why)
	g.fails(second(redis.Verify(t.Context(), g.rdb)), why)
	g.fails(second(redis.Mark(t.Context(), g.rdb, resource)), why)
}

// The commands are those in the permission table of docs/guards/redis.md.
func TestDocumentedPermissionsSuffice(t *testing.T) {
	server := redistest.Start(t, redistest.Durable...)
	g, ctx := guard{t, server.Client(t)}, t.Context()
	rdb := goredis.NewClient(&goredis.Options{Addr: server.Addr(), Username: "ops", Password: "pw"})
	defer rdb.Close()
	allow := func(commands string) {
		rules := "on >pw ~* -@all +info +function|list +scan +hget +pttl " + commands
		g.ok(g.rdb.ACLSetUser(ctx, "ops", strings.Fields(rules)...).Err())
	}
	const install = "+function|load +function|delete +multi +exec"
	allow(install)
	g.ok(second(redis.Install(ctx, rdb)))
	g.ok(g.exec(41, "a", "SET", "v"))
	allow("")
	g.ok(second(redis.Verify(ctx, rdb)))
	allow("+fcall_ro +hmget")
	g.ok(second(redis.Mark(ctx, rdb, resource)))
	allow(install + " +fcall +hmget +hset +persist")
	g.ok(second(redis.Raise(ctx, rdb, "", 50)))
	allow(install + " +lpush +watch +unwatch +hset")
	g.ok(second(redis.Reset(ctx, rdb, fence.Reset{Marks: []fence.NamedMark{{Token: 50}, {Resource: resource, Token: 50}},
		To: 45})))
	allow(install + " +unlink")
	g.ok(redis.Uninstall(ctx, rdb, true))
}
