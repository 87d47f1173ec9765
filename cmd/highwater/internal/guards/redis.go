package guards

import (
	"context"
	"fmt"
	"io"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fenceredis"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// The driver would log errors that it also returns, which corrupts --json output on stderr.
func init() { logging.Disable() }

var redisKind = kind{
	name: "Redis",
	plan: func(InstallOptions) (string, error) { return redis.Plan(), nil },
	install: func(ctx context.Context, target string, _ InstallOptions) (Report, error) {
		return onRedis(target, func(rdb *goredis.Client) (Report, error) {
			got, err := redis.Install(ctx, rdb)
			return redisReport(got), err
		})
	},
	status: redisVerify,
	verify: redisVerify,
	floor: func(ctx context.Context, target string) (lease.Token, error) {
		return onRedis(target, func(rdb *goredis.Client) (lease.Token, error) { return redis.Floor(ctx, rdb) })
	},
	raise: func(ctx context.Context, target, resource string, to lease.Token) (int64, error) {
		return onRedis(target, func(rdb *goredis.Client) (int64, error) { return redis.Raise(ctx, rdb, resource, to) })
	},
	above: func(ctx context.Context, target string, limit lease.Token) ([]fence.NamedMark, error) {
		return onRedis(target, func(rdb *goredis.Client) ([]fence.NamedMark, error) { return redis.Above(ctx, rdb, limit) })
	},
	reset: func(ctx context.Context, target string, r fence.Reset) ([]fence.NamedMark, error) {
		return onRedis(target, func(rdb *goredis.Client) ([]fence.NamedMark, error) { return redis.Reset(ctx, rdb, r) })
	},
	uninstall: func(ctx context.Context, target, _ string, dropMarks bool) error {
		_, err := onRedis(target, func(rdb *goredis.Client) (struct{}, error) {
			return struct{}{}, redis.Uninstall(ctx, rdb, dropMarks)
		})
		return err
	},
	mark: func(ctx context.Context, target, resource string) (fence.Mark, string, error) {
		var where string
		mark, err := onRedis(target, func(rdb *goredis.Client) (fence.Mark, error) {
			where = fmt.Sprintf("key %s of database %d", fenceredis.MarkKey(resource), rdb.Options().DB)
			return redis.Mark(ctx, rdb, resource)
		})
		return mark, where, err
	},
	probe: func(ctx context.Context, target string) (conform.Target, error) {
		options, err := redisOptions(target)
		if err != nil {
			return nil, err
		}
		rdb := goredis.NewClient(options)
		probe, err := redis.Probe(ctx, rdb)
		if err != nil {
			rdb.Close()
			return nil, err
		}
		return probe, nil
	},
}

// redisOptions parses a target. It hides the driver's error, which can quote the password.
func redisOptions(target string) (*goredis.Options, error) {
	options, err := goredis.ParseURL(target)
	if err != nil {
		return nil, hint.With(lease.BadRequest("TARGET", "must be redis://USER:PASSWORD@HOST:PORT/DATABASE"),
			"percent-encode @ : / ? and %% in the password")
	}
	options.MaxRetries = -1 // no command may run twice
	return options, nil
}

// onRedis calls do with a client, and closes it.
func onRedis[T any](target string, do func(*goredis.Client) (T, error)) (T, error) {
	options, err := redisOptions(target)
	if err != nil {
		var none T
		return none, err
	}
	rdb := goredis.NewClient(options)
	defer rdb.Close()
	return do(rdb)
}

func redisVerify(ctx context.Context, target string) (Report, error) {
	return onRedis(target, func(rdb *goredis.Client) (Report, error) {
		got, err := redis.Verify(ctx, rdb)
		return redisReport(got), err
	})
}

func redisReport(got redis.Inspection) Report {
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		fmt.Fprintf(w, "%s has the guard\n", got.Server)
		printMarks(w, got.Marks, got.Highest, got.Least)
		printResets(w, got.Resets)
	}}
}
