package guards

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"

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
	name: "Redis", zero: redisGuard{},
	notInstalled: redis.ErrNotInstalled,
	open: func(_ context.Context, target string) (guard, error) {
		options, err := redisOptions(target)
		if err != nil {
			return nil, err
		}
		return redisGuard{goredis.NewClient(options)}, nil
	},
	check: func(_ context.Context, target string) error {
		return cmp.Or(checkPassword(target), errorOf(redisOptions(target)))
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
	plan: func(InstallOptions) (string, error) { return redis.Plan(), nil },
}

type redisGuard struct{ rdb *goredis.Client }

func (g redisGuard) install(ctx context.Context, _ InstallOptions) (Installation, error) {
	return withoutTable(redisReport(redis.Install(ctx, g.rdb)))
}

func (g redisGuard) status(ctx context.Context) (Report, error) { return g.verify(ctx) }

func (g redisGuard) verify(ctx context.Context) (Report, error) {
	return redisReport(redis.Verify(ctx, g.rdb))
}

func (g redisGuard) floor(ctx context.Context) (lease.Token, error) { return redis.Floor(ctx, g.rdb) }

func (g redisGuard) raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	return redis.Raise(ctx, g.rdb, resource, to)
}

func (g redisGuard) above(ctx context.Context, limit lease.Token) ([]fence.NamedMark, error) {
	return redis.Above(ctx, g.rdb, limit)
}

func (g redisGuard) reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	return redis.Reset(ctx, g.rdb, r)
}

func (g redisGuard) uninstall(ctx context.Context, _ string, dropMarks bool) error {
	return redis.Uninstall(ctx, g.rdb, dropMarks)
}

func (g redisGuard) mark(ctx context.Context, resource string) (fence.Mark, string, error) {
	mark, err := redis.Mark(ctx, g.rdb, resource)
	return mark, fmt.Sprintf("key %s of database %d", fenceredis.MarkKey(resource), g.rdb.Options().DB), err
}

func (g redisGuard) seal(ctx context.Context) error { return redis.Seal(ctx, g.rdb) }

func (g redisGuard) close(_ context.Context, operation error) error {
	g.rdb.Close()
	return operation
}

// redisOptions parses a target. It hides the driver's error, which can quote the password.
func redisOptions(target string) (*goredis.Options, error) {
	options, err := goredis.ParseURL(target)
	if err != nil {
		return nil, hint.With(lease.BadRequest("TARGET", "must be redis://USER:PASSWORD@HOST:PORT/DATABASE"),
			"percent-encode @ : / ? and %% in the password")
	}
	u, _ := url.Parse(target) // cannot fail, because the driver has parsed the URL
	options.Password = password(u, "REDISCLI_AUTH")
	options.MaxRetries = -1 // no command may run twice
	return options, nil
}

func redisReport(got redis.Inspection, err error) (Report, error) {
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		fmt.Fprintf(w, "%s has the guard\n", got.Server)
		printMarks(w, got.Marks, got.Highest, got.Least)
		printResets(w, got.Resets)
	}}, err
}
