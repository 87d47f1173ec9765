package redis

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	goredis "github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/internal/redisonce"
	"github.com/highwater/highwater/fence/internal/resets"
	"github.com/highwater/highwater/lease"
)

// resetsKey names the Redis list that logs each lowering of marks by [Reset], as JSON, newest first.
const resetsKey = "fence:resets"

// Above returns the marks in the client's database that are larger than limit, including each server's minimum mark. It
// can return a mark twice.
func Above(ctx context.Context, rdb *goredis.Client, limit lease.Token) (all []fence.NamedMark, err error) {
	err = onGuard(ctx, rdb, func(d *deployment) error {
		for _, n := range d.nodes {
			if n.library != nil && n.library.least > limit {
				all = append(all, fence.NamedMark{Token: n.library.least})
			}
		}
		return d.eachMark(ctx, func(_ node, m mark) error {
			if m.token > limit {
				resource, _ := fenceredis.ParseMarkKey(m.key)
				all = append(all, fence.NamedMark{Resource: resource, Token: m.token})
			}
			return nil
		})
	})
	return all, err
}

// Reset lowers the marks that r lists, and logs that in Redis. It returns the marks that it lowered, even with an
// error. Lowering the minimum mark affects all databases of a server, because they share it.
func Reset(ctx context.Context, rdb *goredis.Client, r fence.Reset) (lowered []fence.NamedMark, err error) {
	if err := requirePrimary(ctx, rdb); err != nil {
		return nil, err
	}
	err = onGuard(ctx, rdb, func(d *deployment) (err error) {
		record := func(entry fence.ResetRecord) error {
			text, err := json.Marshal(entry)
			if err != nil {
				return err
			}
			return redisonce.Process(ctx, d.keys, goredis.NewCmd(ctx, "lpush", resetsKey, text))
		}
		user := cmp.Or(rdb.Options().Username, "default")
		lowered, err = resets.Run(r, user, record, func(m fence.NamedMark) (bool, error) {
			if m.Resource == "" {
				return d.lowerLeast(ctx, m.Token, r.To)
			}
			return lower(ctx, d.keys, m, r.To)
		})
		return err
	})
	return lowered, err
}

func (d *deployment) lowerLeast(ctx context.Context, from, to lease.Token) (lowered bool, err error) {
	err = d.replaceLibraries(ctx, func(old *library) (string, error) {
		if old == nil || old.off || old.least != from {
			return "", nil
		}
		lowered = true
		return code(to), nil
	})
	return lowered, err
}

func lower(ctx context.Context, keys goredis.UniversalClient, m fence.NamedMark, to lease.Token) (bool, error) {
	key := fenceredis.MarkKey(m.Resource)
	for range maxRaces {
		var lowered bool
		err := keys.Watch(ctx, func(tx *goredis.Tx) error {
			token, err := tx.HGet(ctx, key, "token").Result()
			if lowered = err == nil && token == m.Token.String(); lowered {
				_, err = tx.TxPipelined(ctx, func(p goredis.Pipeliner) error {
					return p.HSet(ctx, key, "token", to.String(), "holder", "").Err()
				})
			}
			return err
		}, key)
		if errors.Is(err, goredis.Nil) {
			return false, nil
		}
		if !errors.Is(err, goredis.TxFailedErr) {
			return lowered, err
		}
	}
	return false, fmt.Errorf("%w: the mark %s keeps changing", fence.ErrBusy, key)
}

// recentResets returns the latest log entries that [Reset] has written, newest first. It returns none if the Redis user
// may not read them.
func recentResets(ctx context.Context, keys goredis.UniversalClient) (all []fence.ResetRecord, err error) {
	texts, err := keys.LRange(ctx, resetsKey, 0, resets.Shown-1).Result()
	if err != nil && !isErrorReply(err) {
		return nil, err
	}
	for _, text := range texts {
		var entry fence.ResetRecord
		if err := json.Unmarshal([]byte(text), &entry); err != nil {
			return nil, fmt.Errorf("the list %s is corrupt: %w", resetsKey, err)
		}
		all = append(all, entry)
	}
	return all, nil
}
