package redis

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/internal/hint"
)

// Plan returns the library that Install loads into a server that has none, for redis-cli -x FUNCTION LOAD.
func Plan() string { return code(0) }

// Install loads or upgrades the guard, for all databases of the server, and keeps the marks. It rejects a replica,
// and a maxmemory-policy that can evict marks.
//
// In a cluster it checks all primaries before changing any, and gives each the highest minimum mark among them.
func Install(ctx context.Context, rdb *goredis.Client) (Inspection, error) {
	d, err := discover(ctx, rdb)
	if err != nil {
		return Inspection{}, err
	}
	defer d.close()
	if err := d.each(func(n node) error { return n.info.suitable() }); err != nil {
		return Inspection{}, err
	}
	upgrade := func(old *library) (string, error) {
		if old == nil {
			return code(d.least), nil
		}
		return code(max(old.least, d.least)), nil
	}
	if err := d.installWithWitnesses(ctx, func() error { return d.replaceLibraries(ctx, upgrade) }); err != nil {
		return Inspection{}, err
	}
	got, err := Verify(ctx, rdb)
	if err != nil {
		return got, fmt.Errorf("the guard is installed, but inspecting it failed: %w", err)
	}
	return got, nil
}

// Uninstall removes the guard, so that writers that call it get an error. The marks are kept for a later Install.
// With dropMarks, it deletes the minimum mark and the marks in the client's database.
func Uninstall(ctx context.Context, rdb *goredis.Client, dropMarks bool) error {
	if err := requirePrimary(ctx, rdb); err != nil {
		return err
	}
	return onGuard(ctx, rdb, func(d *deployment) error {
		if !dropMarks {
			return d.replaceLibraries(ctx, func(old *library) (string, error) {
				if old == nil {
					return "", nil
				}
				return codeOff(old.least), nil
			})
		}
		if err := d.removeWitnesses(ctx); err != nil {
			return err
		}
		return d.change(func(n node) error {
			if n.library != nil {
				if err := n.FunctionDelete(ctx, n.library.name).Err(); err != nil {
					return err
				}
			}
			return scan(ctx, n.Client, func(m mark) error { return n.Unlink(ctx, m.key).Err() })
		})
	})
}

// info has the fields of an INFO reply.
type info map[string]string

func (i info) major() int {
	major, _, _ := strings.Cut(i["redis_version"], ".")
	n, _ := strconv.Atoi(major)
	return n
}

// evictsMarks reports whether the server may evict keys that have no TTL.
func (i info) evictsMarks() bool {
	return i["maxmemory_policy"] != "noeviction" && !strings.HasPrefix(i["maxmemory_policy"], "volatile-")
}

const cacheAdvice = "if this server is also a cache, use another one, because writes would fail once it is full"

func (i info) suitable() error {
	if err := i.notPrimary(); err != nil {
		return err
	}
	if i.evictsMarks() {
		return hint.With(fmt.Errorf("maxmemory-policy is %s, which can evict marks", i["maxmemory_policy"]),
			"set it to noeviction or a volatile-* policy; "+cacheAdvice)
	}
	return nil
}

func readInfo(ctx context.Context, rdb *goredis.Client) (info, error) {
	text, err := rdb.Info(ctx).Result()
	if err != nil {
		return nil, err
	}
	s := info{}
	for line := range strings.SplitSeq(text, "\r\n") {
		if name, value, ok := strings.Cut(line, ":"); ok {
			s[name] = value
		}
	}
	return s, nil
}
