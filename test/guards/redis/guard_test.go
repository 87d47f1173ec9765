package redis_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/test/internal/redistest"
)

const resource = "invoices/B-1042"

// guard is a client of a guarded server.
type guard struct {
	t   testing.TB
	rdb *goredis.Client
}

func guarded(t testing.TB, args ...string) (guard, *redistest.Server) {
	t.Helper()
	server := redistest.Start(t, append(redistest.Durable, args...)...)
	g := guard{t, server.Client(t)}
	if _, err := redis.Install(t.Context(), g.rdb); err != nil {
		t.Fatal(err)
	}
	return g, server
}

// exec sends one write without the Go helpers.
func (g guard) exec(token any, holder string, command ...any) error {
	return g.call(fenceredis.MarkKey(resource), fenceredis.Key(resource, "doc"), token, holder, command...)
}

func (g guard) call(mark, key string, token any, holder string, command ...any) error {
	args := append([]any{"FCALL", "fence_exec", 2, mark, key, token, holder}, command...)
	err := g.rdb.Do(context.Background(), args...).Err()
	if err == goredis.Nil {
		return nil
	}
	return err
}

func (g guard) ok(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func (g guard) fails(err error, text string) {
	g.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		g.t.Fatalf("%v, want %s", err, text)
	}
}

// want compares the value and the mark of the resource.
func (g guard) want(value, mark, holder string) {
	g.t.Helper()
	got, err := g.rdb.Get(context.Background(), fenceredis.Key(resource, "doc")).Result()
	if err != nil && err != goredis.Nil || got != value {
		g.t.Errorf("value %q, %v, want %q", got, err, value)
	}
	m := g.rdb.HGetAll(context.Background(), fenceredis.MarkKey(resource)).Val()
	if m["token"] != mark || m["holder"] != holder {
		g.t.Errorf("mark %v, want %s %s", m, mark, holder)
	}
}

func TestLateWritesAreRejected(t *testing.T) {
	g, _ := guarded(t)
	g.ok(g.exec(41, "a", "SET", "v41"))
	g.want("v41", "41", "a")
	g.ok(g.exec(42, "b", "SET", "v42"))
	const stale = "FENCESTALE fence stale token=41 high_water=42 resource=invoices/B-1042"
	g.fails(g.exec(41, "a", "SET", "late"), stale)
	for _, c := range [][]any{{"DEL"}, {"APPEND", "x"}, {"EXPIRE", 1}, {"GETDEL"}, {"set", "x", "XX"}} {
		g.fails(g.exec(41, "a", c...), stale)
		g.fails(g.exec("", "", c...), "FENCENOTOKEN fence no token resource=invoices/B-1042")
		g.fails(g.exec(42, "c", c...), "FENCECONFLICT fence conflict token=42 resource=invoices/B-1042")
	}
	g.want("v42", "42", "b")
	for range 3 {
		g.ok(g.exec(42, "b", "SET", "v42 again"))
		g.ok(g.exec(42, "", "SET", "v42 again"))
	}
	g.want("v42 again", "42", "b")
	// The mark outlives the key.
	g.ok(g.exec(42, "b", "DEL"))
	g.fails(g.exec(41, "a", "SET", "late"), stale)
	g.want("", "42", "b")
	// A seal raises the mark without data.
	g.ok(g.rdb.Do(t.Context(), "FCALL", "fence_enter", 1, fenceredis.MarkKey(resource), 43, "c").Err())
	g.fails(g.exec(42, "b", "SET", "late"), "FENCESTALE fence stale token=42 high_water=43")
	g.want("", "43", "c")
	// A mark without a holder takes the first that is given.
	g.ok(g.exec(44, "", "SET", "v44"))
	g.ok(g.exec(44, "d", "SET", "v44"))
	g.fails(g.exec(44, "e", "SET", "late"), "FENCECONFLICT")
	g.want("v44", "44", "d")
}

func TestInvalidArgumentsAreNamedAndChangeNothing(t *testing.T) {
	g, _ := guarded(t)
	g.ok(g.exec(42, "b", "SET", "v42"))
	for _, token := range []string{"0", "-1", "042", "4e1", "42.0", " 43", "43 ", "43\n", "+43", "0x2b", "٤٣", "1000000000000000", "9223372036854775807", "9223372036854775808", "nan"} {
		g.fails(g.exec(token, "b", "SET", "x"), "FENCEBAD field=token must be an integer from 1 to 999999999999999")
	}
	for _, holder := range []string{"a\nb", "a\x00", "\xff", "\u0085", strings.Repeat("x", 257)} {
		g.fails(g.exec(43, holder, "SET", "x"), "FENCEBAD field=holder ")
	}
	mark, key := fenceredis.MarkKey(resource), fenceredis.Key(resource, "doc")
	for _, m := range []string{"", "invoices/B-1042:fence", "{}:fence", "{invoices/B-1042}", "{invoices/B-1042}:fence2", "{a{b}:fence", "{a}b}:fence", "x{a}:fence", "{100%}:fence", "{a%7b}:fence", "{%%257B}:fence"} {
		g.fails(g.call(m, key, 43, "b", "SET", "x"), "FENCEBAD field=mark ")
	}
	for _, name := range []string{"/a", "a/", "a//b", "a/../b", ".", "a\nb", "a\x7f", "\xff", "\xc0\x80", "\xed\xa0\x80", "\xf4\x90\x80\x80", "\u0085", strings.Repeat("x", 513)} {
		g.fails(g.call(fenceredis.MarkKey(name), fenceredis.Key(name, "doc"), 43, "b", "SET", "x"), "FENCEBAD field=resource ")
	}
	// A key of another resource, of none, or the mark itself.
	for _, k := range []string{fenceredis.Key("invoices/B-1043", "doc"), "doc", "", mark, "{invoices/B-1042}:", "{invoices/B-1042}", "{invoices/B-1042}doc", "{invoices/b-1042}:doc", "x{invoices/B-1042}:doc"} {
		g.fails(g.call(mark, k, 43, "b", "SET", "x"), "FENCEBAD field=key ")
	}
	for _, c := range [][]any{
		{"GET"}, {"RENAME", mark}, {"COPY", "{invoices/B-1042}:fence"}, {"MSET", "x", mark, "y"}, {"FLUSHALL"}, {"EVAL", "return 1", "0"}, {"SORT", "STORE", mark},
		{"LMOVE", mark, "LEFT", "LEFT"}, {"SINTERSTORE", mark}, {"BITOP", "AND", mark}, {"FCALL", "fence_raise"}, {"CONFIG", "SET"}, {"RESTORE", "0", "x"}, {"MIGRATE"}, {""}, {"SET\n"}, {},
	} {
		g.fails(g.exec(43, "b", c...), "FENCEBAD field=command ")
	}
	many := make([]any, 6000)
	for i := range many {
		many[i] = i
	}
	g.fails(g.exec(43, "b", append([]any{"RPUSH"}, many...)...), "FENCEBAD field=command must not have more than 5000")
	g.want("v42", "42", "b")
	if n := g.rdb.DBSize(t.Context()).Val(); n != 3 {
		t.Errorf("%d keys, want the witness, the mark and the document", n)
	}
	// Adjacent tokens near the maximum.
	g.ok(g.exec("999999999999998", "b", "SET", "v"))
	g.fails(g.exec("999999999999997", "b", "SET", "x"), "FENCESTALE")
	g.ok(g.exec("999999999999999", "b", "SET", "v"))
	g.fails(g.exec("999999999999998", "b", "SET", "x"), "FENCESTALE")
}

func TestNamesAreComparedByteForByte(t *testing.T) {
	g, _ := guarded(t)
	names := []string{
		"B-1042", "b-1042", "B-1042 ", "B%2D1042", "caf\u00e9", "cafe\u0301", "a", "a}b", "a}:x", "{a", "{a}", "a%7Db", "%", "%25", "100% {y}", `it's "x" $(z) \ ; --`,
		"a:b", "日本/語", "\U0001F600", strings.Repeat("x", 512), "*", "?[a]",
	}
	for i, name := range names {
		ctx := fence.WithToken(t.Context(), fence.Token{Resource: name, Number: int64(100 + i), Holder: "h"})
		if err := fenceredis.Exec(ctx, g.rdb, name, fenceredis.Key(name, "doc"), "SET", name).Err(); err != nil {
			t.Errorf("%q: %v", name, err)
		}
	}
	for i, name := range names {
		if got := g.rdb.Get(t.Context(), fenceredis.Key(name, "doc")).Val(); got != name {
			t.Errorf("%q has the value %q", name, got)
		}
		if got, ok := fenceredis.ParseMarkKey(fenceredis.MarkKey(name)); !ok || got != name {
			t.Errorf("%q is read as %q, %v", name, got, ok)
		}
		late := fence.WithToken(t.Context(), fence.Token{Resource: name, Number: int64(99 + i)})
		err := fenceredis.Exec(late, g.rdb, name, fenceredis.Key(name, "doc"), "SET", "late").Err()
		var stale *fence.StaleTokenError
		if !errors.As(err, &stale) || stale.Resource != name || stale.HighWater != int64(100+i) || stale.Token != int64(99+i) {
			t.Errorf("%q: %v", name, err)
		}
	}
	state, err := redis.Verify(t.Context(), g.rdb)
	if err != nil || state.Marks != int64(len(names)) || state.Highest != 121 {
		t.Errorf("%+v, %v", state, err)
	}
}

func TestExecAllWritesAllOrNothing(t *testing.T) {
	g, _ := guarded(t)
	set := func(resource, value string) fenceredis.Write {
		return fenceredis.Write{Resource: resource, Key: fenceredis.Key(resource, "doc"), Command: "SET", Args: []any{value}}
	}
	// want compares the values and marks of x and y.
	want := func(x, xToken, y, yToken string) {
		t.Helper()
		for _, w := range [][3]string{{"x", x, xToken}, {"y", y, yToken}} {
			value := g.rdb.Get(t.Context(), fenceredis.Key(w[0], "doc")).Val()
			if token := g.rdb.HGet(t.Context(), fenceredis.MarkKey(w[0]), "token").Val(); value != w[1] || token != w[2] {
				t.Errorf("%s has %q and the mark %q, want %q and %q", w[0], value, token, w[1], w[2])
			}
		}
	}
	holding := func(x, y int64) context.Context {
		return fence.WithToken(t.Context(), fence.Token{Resource: "x", Number: x, Holder: "h"}, fence.Token{Resource: "y", Number: y, Holder: "h"})
	}
	g.ok(fenceredis.ExecAll(holding(42, 43), g.rdb, set("x", "1"), set("y", "1")).Err())
	want("1", "42", "1", "43")
	// The first token is current, and the second is late.
	var stale *fence.StaleTokenError
	if err := fenceredis.ExecAll(holding(44, 41), g.rdb, set("x", "late"), set("y", "late")).Err(); !errors.As(err, &stale) || stale.Resource != "y" || stale.HighWater != 43 {
		t.Errorf("a late token: %v", err)
	}
	one := fence.WithToken(t.Context(), fence.Token{Resource: "x", Number: 44, Holder: "h"})
	if err := fenceredis.ExecAll(one, g.rdb, set("x", "2"), set("y", "2")).Err(); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("one token for two: %v", err)
	}
	all := func(keys []string, args ...any) error {
		return g.rdb.FCall(t.Context(), "fence_exec_all", keys, args...).Err()
	}
	x, y, mx, my := fenceredis.Key("x", "doc"), fenceredis.Key("y", "doc"), fenceredis.MarkKey("x"), fenceredis.MarkKey("y")
	for _, c := range []struct {
		says string
		keys []string
		args []any
	}{
		{"FENCENOTOKEN", []string{mx, x, my, y}, []any{44, "h", 2, "SET", "2", "", "", 2, "SET", "2"}},
		{"field=token", []string{mx, x, my, y}, []any{44, "h", 2, "SET", "2", "044", "h", 2, "SET", "2"}},
		{"field=key ", []string{mx, x, mx, y}, []any{44, "h", 2, "SET", "2", 44, "h", 2, "SET", "2"}},
		{"field=command", []string{mx, x, my, y}, []any{44, "h", 2, "SET", "2", 44, "h", 2, "GET", "2"}},
		{"field=command", []string{mx, x, my, y}, []any{44, "h", 2, "SET", "2"}},
		{"field=command", []string{mx, x}, []any{44, "h", 2, "SET", "2", 44, "h", 2, "SET", "2"}},
		{"field=command", []string{mx, x}, []any{44, "h", 3, "SET", "2"}},
		{"field=command", []string{mx, x}, []any{44, "h", "02", "SET", "2"}},
		{"field=command", []string{mx, x}, []any{44}},
		{"field=keys", []string{mx, x, my}, []any{44, "h", 2, "SET", "2"}},
		{"field=keys", nil, nil},
		// Two tokens or holders of one resource: the first would raise the mark.
		{"field=token", []string{my, y, my, y}, []any{45, "h", 2, "SET", "2", 44, "h", 2, "SET", "2"}},
		{"field=token", []string{my, y, my, y}, []any{44, "h", 2, "SET", "2", 44, "i", 2, "SET", "2"}},
	} {
		g.fails(all(c.keys, c.args...), c.says)
	}
	want("1", "42", "1", "43")
	// A failed command is reported, and does not stop the others.
	push := fenceredis.Write{Resource: "x", Key: x, Command: "LPUSH", Args: []any{"2"}}
	cmd := fenceredis.ExecAll(holding(46, 46), g.rdb, push, set("y", "3"))
	g.fails(cmd.Err(), "WRONGTYPE")
	want("1", "46", "3", "46")
}

// listed returns the commands that the guard accepts.
func listed() []string {
	_, after, _ := strings.Cut(redis.Plan(), "[[")
	list, _, _ := strings.Cut(after, "]]")
	return strings.Fields(list)
}

// known returns the server's commands, by their names in capitals.
func (g guard) known() map[string]*goredis.CommandInfo {
	g.t.Helper()
	all, err := g.rdb.Command(context.Background()).Result()
	g.ok(err)
	known := map[string]*goredis.CommandInfo{}
	for name, c := range all {
		known[strings.ToUpper(name)] = c
	}
	return known
}

func TestEveryListedCommandWorks(t *testing.T) {
	g, _ := guarded(t)
	known := g.known()
	n := 0
	for _, c := range [][]any{
		{"SET", "1"}, {"SETNX", "1"}, {"SETEX", 9, "1"}, {"PSETEX", 9000, "1"}, {"GETSET", "1"}, {"GETDEL"}, {"GETEX", "EX", 9}, {"SETRANGE", 0, "1"}, {"APPEND", "1"},
		{"SETBIT", 1, 1}, {"BITFIELD", "SET", "u8", 0, 1}, {"INCR"}, {"DECR"}, {"INCRBY", 2}, {"DECRBY", 2}, {"INCRBYFLOAT", "1.5"},
		{"HSET", "f", 1}, {"HSETNX", "f", 1}, {"HMSET", "f", 1}, {"HDEL", "f"}, {"HINCRBY", "f", 1}, {"HINCRBYFLOAT", "f", 1},
		{"HSETEX", "EX", 9, "FIELDS", 1, "f", 1}, {"HGETEX", "EX", 9, "FIELDS", 1, "f"}, {"HGETDEL", "FIELDS", 1, "f"}, {"HEXPIRE", 9, "FIELDS", 1, "f"},
		{"HPEXPIRE", 9000, "FIELDS", 1, "f"}, {"HEXPIREAT", 9999999999, "FIELDS", 1, "f"}, {"HPEXPIREAT", 9999999999999, "FIELDS", 1, "f"}, {"HPERSIST", "FIELDS", 1, "f"},
		{"LPUSH", 1}, {"LPUSHX", 1}, {"RPUSH", 1}, {"RPUSHX", 1}, {"LPOP"}, {"RPOP"}, {"LINSERT", "BEFORE", 1, 2}, {"LREM", 1, 1}, {"LSET", 0, 1}, {"LTRIM", 0, 1},
		{"SADD", 1}, {"SREM", 1}, {"SPOP"}, {"ZADD", 1, "m"}, {"ZREM", "m"}, {"ZINCRBY", 1, "m"}, {"ZPOPMIN"}, {"ZPOPMAX"},
		{"ZREMRANGEBYSCORE", 0, 1}, {"ZREMRANGEBYRANK", 0, 1}, {"ZREMRANGEBYLEX", "-", "+"}, {"XADD", "*", "f", 1}, {"XDEL", "1-1"}, {"XTRIM", "MAXLEN", 1}, {"XACK", "g", "1-1"},
		{"XCLAIM", "g", "c", 0, "1-1"}, {"XAUTOCLAIM", "g", "c", 0, "0"}, {"VADD", "VALUES", 2, 1, 2, "m"}, {"VREM", "m"}, {"VSETATTR", "m", "{}"},
		{"PFADD", 1}, {"GEOADD", 1, 1, "m"}, {"DEL"}, {"UNLINK"}, {"EXPIRE", 9}, {"PEXPIRE", 9000}, {"EXPIREAT", 9999999999}, {"PEXPIREAT", 9999999999999}, {"PERSIST"},
	} {
		n++
		name := c[0].(string)
		if !slices.Contains(listed(), name) {
			t.Errorf("%s is not in the list", name)
		}
		if known[name] == nil {
			t.Logf("this server has no %s", name)
			continue
		}
		err := g.call(fenceredis.MarkKey(resource), fenceredis.Key(resource, fmt.Sprint(n)), 42, "b", c...)
		if err != nil && !strings.HasPrefix(err.Error(), "ERR no such key") && !strings.HasPrefix(err.Error(), "NOGROUP") {
			t.Errorf("%v: %v", c, err)
		}
	}
	if n != len(listed()) {
		t.Errorf("%d commands were tried, not the %d of the list", n, len(listed()))
	}
}

// A further key could be a mark, or belong to another resource.
func TestCommandsCannotNameFurtherKeys(t *testing.T) {
	g, _ := guarded(t)
	g.ok(g.exec(42, "b", "SET", "v42"))
	known := g.known()
	several := 0
	for _, name := range listed() {
		if c := known[name]; c != nil && (c.FirstKeyPos != 1 || c.LastKeyPos != 1) {
			several++
			for _, key := range []string{fenceredis.MarkKey(resource), fenceredis.Key(resource, "doc")} {
				g.fails(g.call(fenceredis.MarkKey("a"), fenceredis.Key("a", "doc"), 1, "", strings.ToLower(name), key), "FENCEBAD field=command")
			}
		}
	}
	if several == 0 {
		t.Error("no command takes several keys, not even DEL")
	}
	g.want("v42", "42", "b")
}

func TestFailedCommandStillRaisesTheMark(t *testing.T) {
	g, _ := guarded(t)
	g.ok(g.exec(41, "a", "SET", "v41"))
	g.fails(g.exec(42, "b", "LPUSH", "x"), "WRONGTYPE")
	g.want("v41", "42", "b")
	g.fails(g.exec(41, "a", "SET", "late"), "FENCESTALE")
	g.fails(g.exec(42, "b", "INCR"), "ERR value is not an integer")
	g.fails(g.exec(42, "b", "SET"), "ERR")
	g.want("v41", "42", "b")
}

func TestCorruptMarkRejectsEveryToken(t *testing.T) {
	g, _ := guarded(t)
	g.ok(g.exec(42, "b", "SET", "v42"))
	g.ok(g.rdb.HSet(t.Context(), fenceredis.MarkKey(resource), "token", "4e9").Err())
	g.fails(g.exec(43, "b", "SET", "x"), "FENCEBAD field=mark is damaged")
	_, err := redis.Floor(t.Context(), g.rdb)
	g.fails(err, "the mark {invoices/B-1042}:fence is corrupt")
	g.ok(g.rdb.Del(t.Context(), fenceredis.MarkKey(resource)).Err())
	g.ok(g.rdb.Set(t.Context(), fenceredis.MarkKey(resource), "text", 0).Err())
	g.fails(g.exec(43, "b", "SET", "x"), "FENCEBAD field=mark is damaged: its key is not a hash")
	_, err = redis.Floor(t.Context(), g.rdb)
	g.fails(err, "the mark {invoices/B-1042}:fence cannot be read: WRONGTYPE")
	if got := g.rdb.Get(t.Context(), fenceredis.Key(resource, "doc")).Val(); got != "v42" {
		t.Errorf("value %q", got)
	}
}

func TestConcurrentWritersAreOrderedByToken(t *testing.T) {
	g, _ := guarded(t)
	const writers, writes = 8, 100
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for i := range writes {
				token := i*writers + w + 1
				// The list shows the order in which writes were accepted.
				if err := g.exec(token, "", "RPUSH", token); err != nil && !strings.HasPrefix(err.Error(), "FENCESTALE") {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	list, err := g.rdb.LRange(t.Context(), fenceredis.Key(resource, "doc"), 0, -1).Result()
	if err != nil || len(list) < writes {
		t.Fatalf("%d entries, %v", len(list), err)
	}
	last := 0
	for _, text := range list {
		n, _ := strconv.Atoi(text)
		if n < last {
			t.Fatalf("%d was accepted after %d", n, last)
		}
		last = n
	}
	if last != writers*writes {
		t.Errorf("the last is %d", last)
	}
}
