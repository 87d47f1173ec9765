package redis_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
)

// Each command runs once through the guard and once on a plain key.
func TestRepliesAreThoseOfTheUnguardedCommand(t *testing.T) {
	g, _ := guarded(t, "--appendfsync", "no")
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 42})
	compare := func(name, command string, args ...any) {
		t.Helper()
		for _, all := range []bool{false, true} {
			key := fenceredis.Key(resource, fmt.Sprint(name, all))
			want, wantErr := g.rdb.Do(ctx, append([]any{command, "plain" + key}, args...)...).Result()
			var got any
			var err error
			if all {
				got, err = fenceredis.ExecAll(ctx, g.rdb, fenceredis.Write{Resource: resource, Key: key, Command: command, Args: args}).Result()
				want = []any{want}
			} else {
				got, err = fenceredis.Exec(ctx, g.rdb, resource, key, command, args...).Result()
			}
			if fmt.Sprint(err) != fmt.Sprint(wantErr) || err == nil && fmt.Sprint(got) != fmt.Sprint(want) {
				t.Fatalf("%s %v: %v, %v; want %v, %v", command, args, got, err, want, wantErr)
			}
		}
	}
	random := rand.New(rand.NewPCG(1, 2))
	values := []int64{0, 1<<53 - 1, 1 << 53, -(1 << 53), 1_800_000_000_000_000_000, math.MaxInt64, math.MinInt64, -(1 << 60)}
	for range 100 {
		values = append(values, int64(random.Uint64())>>random.IntN(12))
	}
	for _, n := range values {
		compare("counter", "SET", n)
		for _, command := range []string{"INCR", "incr", "DECR"} {
			compare("counter", command)
		}
		compare("counter", "DECRBY", 7)
		compare("counter", "INCRBY", 3)
		compare("hash", "HSET", "f", n)
		compare("hash", "HINCRBY", "f", 1)
		kind := []string{"i64", "u63", "i55", "u54", "i53", "u8"}[random.IntN(6)]
		offset := []string{"0", "#1", "13"}[random.IntN(3)]
		compare("bits", "BITFIELD", "SET", kind, offset, n, "get", kind, offset, "GET", "u4", 0, "OVERFLOW", "FAIL",
			"INCRBY", kind, offset, n/3, "OVERFLOW", "SAT", "incrby", kind, offset, 1, "SET", kind, offset, -n)
	}
	compare("bits", "BITFIELD")
	compare("bits", "BITFIELD", "SET", "i65", 0, 1)
	compare("bits", "BITFIELD", "SET", "i64", 0)
	compare("bits", "BITFIELD", "MULTIPLY", "i64", 0, 2)
	compare("hash", "BITFIELD", "GET", "i64", 0)
}

func TestSmallCountersStayIntegersAndLargeOnesAreNeverRounded(t *testing.T) {
	g, _ := guarded(t)
	ctx, key := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: 42}), fenceredis.Key(resource, "n")
	if got := fenceredis.Exec(ctx, g.rdb, resource, key, "INCRBY", 1<<53-1).Val(); got != int64(1<<53-1) {
		t.Errorf("%#v", got)
	}
	if got, err := fenceredis.Exec(ctx, g.rdb, resource, key, "INCRBY", 2).Int64(); got != 1<<53+1 {
		t.Errorf("%d, %v", got, err)
	}
	g.ok(g.rdb.Do(ctx, "ACL", "SETUSER", "default", "-get").Err())
	g.fails(fenceredis.Exec(ctx, g.rdb, resource, key, "INCR").Err(), "the command was applied")
}
