package postgres

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/lost"
	"github.com/highwater/highwater/internal/hint"
)

// ErrNotInstalled means that the database has no guard.
var ErrNotInstalled = hint.With(errors.New("the database has no guard"), "run highwater fence install")

// errNoData means that the guard's schema was copied without its marks and settings, as by pg_dump --schema-only.
// Commands that only read return it. Writers get the corresponding error from the SQL function fence._forgot.
var errNoData = lost.Error(ErrNotInstalled, "the guard was copied here without its data")

// errDropped means that the guard's functions remain, but not all of its tables.
var errDropped = lost.Error(ErrNotInstalled, "tables of the schema fence were dropped")

// trustParameter is the connection parameter that names a role which the user trusts. Commands refuse to run a guard
// whose objects belong to an untrusted role, because its code would run with the user's permissions; see trust.sql.
const trustParameter = "fence.trust"

// readCommitted overrides the database's default isolation level, so that transactions get no serialization failures.
var readCommitted = pgx.TxOptions{IsoLevel: pgx.ReadCommitted}

// Connect opens a connection for the functions of this package. Unlike a connection from [pgx.ConnectConfig], it works
// through a pooler in transaction mode: it uses no named prepared statements, and keeps the fence.trust parameter on
// the client.
func Connect(ctx context.Context, config *pgx.ConnConfig) (*pgx.Conn, error) {
	config = config.Copy()
	trusted := config.RuntimeParams[trustParameter]
	delete(config.RuntimeParams, trustParameter)
	if config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		config.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
		config.DescriptionCacheCapacity = max(config.DescriptionCacheCapacity, 1)
	}
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	conn.PgConn().CustomData()[trustParameter] = trusted
	if err := useUTF8(ctx, conn); err != nil {
		conn.Close(ctx)
		return nil, err
	}
	return conn, nil
}

// useUTF8 sets the connection's client encoding to UTF-8, whatever the database's default is. In another encoding, the
// server would misread resource names, and could take a quote for part of a multibyte character.
func useUTF8(ctx context.Context, conn *pgx.Conn) error {
	if conn.PgConn().ParameterStatus("client_encoding") == "UTF8" {
		return nil
	}
	_, err := conn.Exec(ctx, "set client_encoding = 'UTF8'")
	return err
}

// installed returns nil if the database has a guard that is safe for this role to run.
func installed(ctx context.Context, conn *pgx.Conn) error {
	trusted, ok := conn.PgConn().CustomData()[trustParameter].(string)
	if !ok {
		trusted = conn.Config().RuntimeParams[trustParameter]
	}
	var there bool
	err := transact(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Conn().PgConn().Exec(ctx, trust(trusted, false)).ReadAll(); err != nil {
			return err
		}
		return tx.QueryRow(ctx, "select current_setting('fence.there')::boolean").Scan(&there)
	})
	if err == nil && !there {
		err = ErrNotInstalled
	}
	return err
}

// read runs do in one read-only snapshot of an installed guard.
func read(ctx context.Context, conn *pgx.Conn, do func(pgx.Tx) error) error {
	if err := installed(ctx, conn); err != nil {
		return err
	}
	snapshot := pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}
	err := pgx.BeginTxFunc(ctx, conn, snapshot, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, builtinSearchPath); err != nil {
			return err
		}
		var hasTables, hasData bool
		err := tx.QueryRow(ctx, `select bool_and(to_regclass('fence.' || name) is not null)
			from unnest('{settings,high_water,protected}'::text[]) name`).Scan(&hasTables)
		if err != nil {
			return err
		}
		if !hasTables {
			return errDropped
		}
		if err := tx.QueryRow(ctx, "select exists (select from fence.settings)").Scan(&hasData); err != nil {
			return err
		}
		if !hasData {
			return errNoData
		}
		return do(tx)
	})
	var e *pgconn.PgError
	if errors.As(err, &e) && e.Code == "42501" {
		return hint.With(err, "ask for membership in pg_monitor, or connect as the role that installed the guard")
	}
	return explain(err)
}

// run runs a script in one transaction.
func run(ctx context.Context, conn *pgx.Conn, sql string) error {
	return transact(ctx, conn, func(tx pgx.Tx) error {
		_, err := tx.Conn().PgConn().Exec(ctx, sql).ReadAll()
		return err
	})
}

// retryable lists the SQLSTATEs of races with writers and other installers: a deadlock, a concurrent rename, a
// schema or role created twice, and "tuple concurrently updated". The second CREATE fails with 23505 if it had to wait
// for the first to commit, and otherwise with 42P06 or 42710.
var retryable = []string{"40P01", "40001", "23505", "42P06", "42710", "XX000"}

// transact runs do in a transaction. After an error whose SQLSTATE is in retryable, it tries again, for up to 10
// attempts in all.
func transact(ctx context.Context, conn *pgx.Conn, do func(pgx.Tx) error) error {
	if err := useUTF8(ctx, conn); err != nil {
		return err
	}
	for n := 1; ; n++ {
		err := pgx.BeginTxFunc(ctx, conn, readCommitted, do)
		var e *pgconn.PgError
		if n == 10 || !errors.As(err, &e) || !slices.Contains(retryable, e.Code) {
			return explain(err)
		}
	}
}

// explain attaches a hint to a server error, and reports a lock timeout as fence.ErrBusy.
func explain(err error) error {
	var e *pgconn.PgError
	switch {
	case !errors.As(err, &e):
		return err
	case e.Code == "55P03":
		var busy *fence.BusyError
		if !errors.As(fence.Translate(err), &busy) {
			busy = &fence.BusyError{Cause: err}
		}
		return hint.With(busy, "%s", cmp.Or(e.Hint, "retry, or end the transaction that holds the lock: "+
			"highwater fence status lists those with a token, and pg_stat_activity all of them"))
	case e.Code == "40P01":
		return hint.With(err, "each attempt deadlocked with other transactions; retry, or pause the writers meanwhile")
	case e.Code == "2BP01":
		return hint.With(err, "%s: drop that first", strings.ReplaceAll(e.Detail, "\n", "; "))
	case e.Hint != "":
		return hint.With(err, "%s", e.Hint)
	case e.Code == "42501":
		return hint.With(err, "ask the role that installed the guard to run this command")
	}
	return err
}
