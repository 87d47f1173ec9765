package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/internal/redisonce"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// mark is a mark as it is stored.
type mark struct {
	key    string
	token  lease.Token
	hasTTL bool
}

// scanCount is how many keys one SCAN examines.
const scanCount = 1000

// scan calls do for each mark in the client's database, possibly more than once. It examines every key, in batches that
// do not block the server.
func scan(ctx context.Context, rdb *goredis.Client, do func(mark) error) error {
	for cursor := uint64(0); ; {
		keys, next, err := rdb.Scan(ctx, cursor, "{*}:fence", scanCount).Result()
		if err != nil {
			return err
		}
		marks, err := readMarks(ctx, rdb, keys)
		if err != nil {
			return err
		}
		for _, m := range marks {
			if err := do(m); err != nil {
				return err
			}
		}
		if cursor = next; cursor == 0 {
			return nil
		}
	}
}

// eachMark calls do for each mark on each node, possibly more than once.
func (d *deployment) eachMark(ctx context.Context, do func(node, mark) error) error {
	return d.each(func(n node) error { return scan(ctx, n.Client, func(m mark) error { return do(n, m) }) })
}

func readMarks(ctx context.Context, rdb *goredis.Client, keys []string) ([]mark, error) {
	var marks []mark
	var tokens []*goredis.StringCmd
	var expiries []*goredis.DurationCmd
	pipe := rdb.Pipeline()
	for _, key := range keys {
		if _, ok := fenceredis.ParseMarkKey(key); ok {
			marks = append(marks, mark{key: key})
			tokens = append(tokens, pipe.HGet(ctx, key, "token"))
			expiries = append(expiries, pipe.PTTL(ctx, key))
		}
	}
	if len(marks) == 0 {
		return nil, nil
	}
	_, _ = pipe.Exec(ctx) // each command has its own error
	for i := range marks {
		// Fail if a mark's key has the wrong Redis type, instead of treating the mark as missing.
		err := errors.Join(tokens[i].Err(), expiries[i].Err())
		if err != nil && !errors.Is(err, goredis.Nil) {
			return nil, fmt.Errorf("the mark %s cannot be read: %w", marks[i].key, err)
		}
		if marks[i].token, err = lease.ParseToken("token", tokens[i].Val()); err != nil {
			return nil, hint.With(fmt.Errorf("the mark %s is corrupt: its token is %q", marks[i].key, tokens[i].Val()),
				"stop its writers, delete the key, and run highwater fence raise TARGET --from-authority")
		}
		marks[i].hasTTL = expiries[i].Val() >= 0
	}
	return marks, nil
}

// Floor returns the highest mark in the client's database, including the minimum mark, or 0 if there is none. A rebuilt
// cluster must issue only larger tokens.
func Floor(ctx context.Context, rdb *goredis.Client) (floor lease.Token, err error) {
	err = onGuard(ctx, rdb, func(d *deployment) error {
		floor = d.least
		return d.eachMark(ctx, func(_ node, m mark) error {
			floor = max(floor, m.token)
			return nil
		})
	})
	return floor, err
}

// Mark returns a resource's mark, or the minimum mark if that is higher.
func Mark(ctx context.Context, rdb *goredis.Client, resource string) (fence.Mark, error) {
	p, err := Probe(ctx, rdb)
	if err != nil {
		return fence.Mark{}, err
	}
	defer p.done()
	return p.Mark(ctx, resource)
}

// Seal is [fenceredis.Seal] for a client of a standalone server or of any node of a cluster. It needs only a writer's
// permissions.
func Seal(ctx context.Context, rdb *goredis.Client) error {
	err := fenceredis.Seal(ctx, rdb)
	if goredis.HasErrorPrefix(err, "READONLY ") || goredis.HasErrorPrefix(err, "unknown command") {
		return cmp.Or(requirePrimary(ctx, rdb), err)
	}
	if !goredis.HasErrorPrefix(err, "MOVED ") && !goredis.HasErrorPrefix(err, "ASK ") {
		return err
	}
	cluster, err := clusterClient(rdb)
	if err != nil {
		return err
	}
	defer cluster.Close()
	return fenceredis.Seal(ctx, cluster)
}

// Raise makes the guard reject tokens below to for a resource. If resource is empty, it raises every mark in the
// client's database, and the minimum mark, which applies to all databases. It never lowers a mark, and returns how many
// it raised. After an error some may be raised; call it again.
func Raise(ctx context.Context, rdb *goredis.Client, resource string, to lease.Token) (raised int64, err error) {
	if err := lease.CheckToken("to", to); err != nil {
		return 0, err
	}
	if err := requirePrimary(ctx, rdb); err != nil {
		return 0, err
	}
	if resource == "" {
		err = onGuard(ctx, rdb, func(d *deployment) (err error) {
			raised, err = d.raiseAll(ctx, to)
			return err
		})
		return raised, err
	}
	if err := lease.CheckName("resource", resource); err != nil {
		return 0, err
	}
	p, err := Probe(ctx, rdb)
	if err != nil {
		return 0, err
	}
	defer p.done()
	return raise(ctx, p.rdb, fenceredis.MarkKey(resource), to)
}

func (d *deployment) raiseAll(ctx context.Context, to lease.Token) (raised int64, err error) {
	// The minimum mark comes first: it also covers keys that are created or migrated during the scan.
	err = d.replaceLibraries(ctx, func(old *library) (string, error) {
		switch {
		case old == nil || old.off:
			return "", ErrNotInstalled
		case old.least >= to:
			return "", nil
		}
		return code(to), nil
	})
	if err != nil {
		return 0, err
	}
	err = d.eachMark(ctx, func(n node, m mark) error {
		count, err := raise(ctx, n, m.key, to)
		raised += count
		return err
	})
	if err != nil {
		return raised, err
	}
	return raised, d.markIntact(ctx)
}

func raise(ctx context.Context, rdb redisonce.Processor, key string, to lease.Token) (int64, error) {
	n, err := redisonce.FCall(ctx, rdb, "fence_raise", []string{key}, to.String()).Int64()
	return n, fenceredis.Translate(err)
}
