package guards

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/fencepgx"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/fence/redis"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Sealer validates the target, and returns a function that seals it with a writer's privileges. Each call opens
// its own connection, because the wait for a lease can outlast an idle one.
func (t Target) Sealer(ctx context.Context) (fence.SealFunc, error) {
	switch t.kind.name {
	case filesKind.name:
		return filesSealer(t.text)
	case sqliteKind.name:
		_, err := sqliteFile(t.text)
		return sealWith(t.text, onSQLite, fencesqlite.Seal), err
	case s3Kind.name:
		store, err := s3Store(ctx, t.text)
		return store.Seal, err
	}
	// After an unencoded / or #, a driver takes the rest of a password for the database, and quotes it in errors.
	u, invalid := url.Parse(t.text)
	if invalid == nil && (u.Opaque != "" || strings.Contains(cmp.Or(u.RawPath, u.EscapedPath())+u.Fragment, "@")) {
		return nil, hint.With(lease.BadRequest("TARGET", "must have the form %s://USER:PASSWORD@HOST:PORT/…", u.Scheme),
			"in a password, write @ : / ? # and %% as %%40 %%3A %%2F %%3F %%23 and %%25")
	}
	switch t.kind.name {
	case postgresKind.name:
		_, err := postgresConfig(t.text)
		return func(ctx context.Context) error {
			_, err := onPostgres(ctx, t.text, func(conn *pgx.Conn) (any, error) {
				if err := postgres.CheckWritable(ctx, conn); err != nil {
					return nil, err
				}
				return nil, fencepgx.Seal(ctx, conn)
			})
			return err
		}, err
	case mysqlKind.name:
		_, err := mysqlConfig(t.text)
		return sealWith(t.text, onMySQL, func(ctx context.Context, db *sql.DB) error {
			if err := mysql.CheckWritable(ctx, db); err != nil {
				return err
			}
			return fencemysql.Seal(ctx, db)
		}), err
	case redisKind.name:
		_, err := redisOptions(t.text)
		return sealWith(t.text, onRedis, redis.Seal), err
	case httpKind.name:
		if invalid != nil || u.Host == "" || strings.Trim(u.Path, "/") != "" {
			return nil, lease.BadRequest("TARGET", "must be http://HOST:PORT or https://HOST:PORT, without a path")
		}
		return fencehttp.Guard(http.DefaultClient, t.text).Seal, nil
	}
	return nil, fmt.Errorf("sealing %s: %w", t.kind.name, errors.ErrUnsupported)
}

// sealWith combines a function that connects to a target with one that seals over the connection.
func sealWith[Conn any](
	target string, connect func(string, func(Conn) (any, error)) (any, error), seal func(context.Context, Conn) error,
) fence.SealFunc {
	return func(ctx context.Context) error {
		_, err := connect(target, func(conn Conn) (any, error) { return nil, seal(ctx, conn) })
		return err
	}
}
