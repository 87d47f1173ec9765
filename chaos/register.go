package chaos

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/lease"
)

// registerTable has one row for each resource, with its last writer's token and the token that it overwrote.
const registerTable = `CREATE TABLE IF NOT EXISTS highwater_chaos
	(resource TEXT PRIMARY KEY, token BIGINT NOT NULL, version BIGINT NOT NULL, over BIGINT NOT NULL)`

// Register is a table of values in a real database, which a guard protects from
// late writers.
type Register struct {
	kind   string
	db     *sql.DB
	inTx   func(context.Context, *sql.DB, func(*sql.Tx) error) error
	insert string
}

func (r *Register) statement(first, second string) {
	r.insert = fmt.Sprintf(`INSERT INTO highwater_chaos AS now (resource, token, version, over) VALUES (%s, %s, 1, 0)
		ON CONFLICT (resource) DO UPDATE SET token = excluded.token, version = now.version + 1, over = now.token
		RETURNING version, over`, first, second)
}

// NewSQLite creates a [Register], a guarded table for test writes, in a new SQLite file.
func NewSQLite(ctx context.Context, file string) (*Register, error) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o644)
	if err != nil {
		return nil, err
	}
	if err := f.Close(); err != nil {
		return nil, err
	}
	db, err := sqlite.Open(file)
	if err != nil {
		return nil, err
	}
	if _, err = db.ExecContext(ctx, registerTable); err == nil {
		_, err = sqlite.Install(ctx, db, sqlite.InstallOptions{Table: "highwater_chaos", Resource: "resource"})
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	r := &Register{kind: "sqlite", db: db, inTx: fencesqlite.InTx}
	r.statement("?", "?")
	return r, nil
}

// NewPostgres creates a [Register], a guarded table for test writes, in the PostgreSQL database at url. If the table
// exists, it is reused.
func NewPostgres(ctx context.Context, url string) (*Register, error) {
	config, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	conn, err := pgx.ConnectConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	// CREATE TABLE IF NOT EXISTS fails for one of two runs that begin at the same time. The
	// lock ends with the connection.
	if _, err := conn.Exec(ctx, "SELECT pg_advisory_lock(hashtext('highwater_chaos'))"); err != nil {
		return nil, err
	}
	if _, err := conn.Exec(ctx, registerTable); err != nil {
		return nil, err
	}
	if _, err := postgres.Install(ctx, conn, postgres.InstallOptions{Table: "highwater_chaos", Resource: "resource"}); err != nil {
		return nil, err
	}
	r := &Register{kind: "postgres", db: stdlib.OpenDB(*config), inTx: func(ctx context.Context, db *sql.DB, fn func(*sql.Tx) error) error {
		return fence.InTx(ctx, db, nil, fn)
	}}
	r.statement("$1", "$2")
	return r, nil
}

// Close disconnects from the database, and leaves the table in place.
func (r *Register) Close() error { return r.db.Close() }

// Write writes the resource's row in the guarded table to, and presents token whether or not its lease is still live.
func (c *Caller) Write(ctx context.Context, to *Register, resource, holder string, token lease.Token) Record {
	r := Record{Client: c.Name, Op: OpWrite, Name: resource, Endpoint: to.kind, Holder: holder, Token: token, Invoke: c.history.Now()}
	ctx = fence.WithToken(ctx, fence.Token{Resource: resource, Number: int64(token), Holder: holder})
	err := to.inTx(ctx, to.db, func(tx *sql.Tx) error {
		return tx.QueryRowContext(ctx, to.insert, resource, int64(token)).Scan(&r.Version, &r.Over)
	})
	r.Return = c.history.Now()
	var conflict *fence.ConflictError
	switch {
	case err == nil:
		r.Outcome = OK
	case errors.Is(err, lease.ErrOutcomeUnknown): // the outcome stays unknown even if the token is stale by now
		r.Outcome = Unknown
	case errors.As(err, &conflict):
		r.Outcome, r.Code = Refused, lease.CodeTokenConflict
	case errors.Is(err, fence.ErrFenced):
		r.Outcome, r.Code = Refused, lease.CodeStaleToken
	case errors.Is(err, fence.ErrBusy):
		r.Outcome = Refused
	default:
		r.Outcome = Unknown
	}
	if err != nil {
		r.Version, r.Over, r.Detail = 0, 0, err.Error()
	}
	c.history.Add(r)
	return r
}
