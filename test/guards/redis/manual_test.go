package redis_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/redistest"
)

const page = "docs/guards/redis.md"

func TestManualTurnsOnTheAppendOnlyFileAndKeepsTheKeys(t *testing.T) {
	// The delay makes the rewrite outlast steps that do not wait for it.
	server := redistest.Start(t, "--rdb-key-save-delay", "100")
	g, ctx := guard{t, server.Client(t)}, t.Context()
	const keys = 1000
	g.ok(g.rdb.Eval(ctx, "for i = 1, ARGV[1] do redis.call('SET', 'app:' .. i, i) end return 0", nil, keys).Err())
	before, err := redis.Install(ctx, g.rdb)
	g.ok(err)
	const advice = "CONFIG SET appendonly yes"
	if !strings.Contains(fmt.Sprint(before.Findings), advice) {
		t.Errorf("Install reported %v, want the advice %s", before.Findings, advice)
	}

	for _, step := range testkit.Blocks(t, page, "sh") {
		var command []any
		for word := range strings.FieldsSeq(strings.TrimPrefix(step.Text, "redis-cli")) {
			command = append(command, word)
		}
		want := []string{"OK"}
		if command[0] == "INFO" {
			want = strings.Fields(testkit.BlockWith(t, page, "text", "aof_"))
		}
		testkit.Until(t, fmt.Sprint(command, " to reply with ", want), func() bool {
			reply, err := g.rdb.Do(ctx, command...).Text()
			g.ok(err)
			return !slices.ContainsFunc(want, func(line string) bool { return !strings.Contains(reply, line) })
		})
	}

	server.Crash(t)
	g.rdb = server.Client(t)
	if got, err := g.rdb.Keys(ctx, "app:*").Result(); len(got) != keys {
		t.Errorf("KEYS after a crash returned %d keys, %v, want %d", len(got), err, keys)
	}
	if after, err := redis.Verify(ctx, g.rdb); err != nil || after.Level != fence.LevelCooperative {
		t.Errorf("Verify after a crash = %+v, %v, want a cooperative guard", after, err)
	}
}
