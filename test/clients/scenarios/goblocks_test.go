package scenarios

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/fencepgx"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/clients/internal/blocktest"
)

// goBlock runs a body in a fenced transaction.
type goBlock func(ctx context.Context, body func(blocktest.Do) error) error

// goHelper returns a helper for one database. "raw" is database/sql with BEGIN, COMMIT and ROLLBACK as statements. That
// ROLLBACK also stands for an ignored error that rolls back, such as a deadlock. "orm" is InTxOf, as an ORM uses it.
func goHelper(name string) blocktest.Helper {
	var block goBlock
	var write func(string) error
	return func(t *testing.T, db *blocktest.Database, call blocktest.Call, body func(blocktest.Do) error) blocktest.Report {
		if block == nil && name == "pgx" {
			block, write = pgxBlock(t, db)
		} else if block == nil {
			block, write = sqlBlock(t, db, name)
		}
		ctx, cancel := context.WithCancel(fence.WithToken(t.Context(), fence.Token{Resource: call.Resource, Number: 1e6}))
		t.Cleanup(cancel) // any earlier, it would end a transaction that the helper has left open
		call.OnCancel(cancel)
		switch err := block(ctx, body); {
		case err == nil:
			return blocktest.Report{Outcome: blocktest.Success, Write: write}
		case errors.Is(err, lease.ErrOutcomeUnknown):
			return blocktest.Report{Outcome: blocktest.Unknown, Detail: err.Error(), Write: write}
		default:
			return blocktest.Report{Outcome: blocktest.RolledBack, Detail: err.Error(), Write: write}
		}
	}
}

type sendSQL func(ctx context.Context, statement string) error

func withoutResult[T any](send func(context.Context, string, ...any) (T, error)) sendSQL {
	return func(ctx context.Context, statement string) error {
		_, err := send(ctx, statement)
		return err
	}
}

var duplicateKey = regexp.MustCompile("[Dd]uplicate|UNIQUE")

// goSteps sends a step that is not in calls as a statement.
func goSteps(ctx context.Context, exec, query sendSQL, calls map[string]func() error) blocktest.Do {
	var timeout error
	return func(step, statement string) error {
		switch {
		case step == "raise":
			return cmp.Or(timeout, errors.New("the job failed"))
		case step == "error":
			_ = exec(ctx, statement)
			return nil
		case step == "duplicate":
			if err := exec(ctx, statement); err != nil && !duplicateKey.MatchString(err.Error()) {
				return err
			}
			return nil
		case step == "timeout":
			short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
			defer cancel()
			timeout = exec(short, statement)
			return nil
		case step == "stream":
			return query(ctx, statement)
		case calls[step] != nil:
			return calls[step]()
		}
		return exec(ctx, cmp.Or(statement, step))
	}
}

func sqlBlock(t *testing.T, db *blocktest.Database, name string) (goBlock, func(string) error) {
	driver, source, inTx := "pgx", db.Address, fence.InTx
	switch db.Kind {
	case "mysql":
		driver, source, inTx = "mysql", fmt.Sprintf("root@unix(%s)/%s", db.Address, db.Name), fencemysql.InTx
		if db.TLS {
			source += "?tls=skip-verify"
		}
		if name == "orm" {
			inTx = func(ctx context.Context, db *sql.DB, _ *sql.TxOptions, fn func(*sql.Tx) error) error {
				return fencemysql.InTxOf(ctx, func(ctx context.Context) (*sql.Tx, error) { return db.BeginTx(ctx, nil) }, fn)
			}
		}
	case "sqlite":
		driver = "sqlite"
		inTx = func(ctx context.Context, db *sql.DB, _ *sql.TxOptions, fn func(*sql.Tx) error) error {
			return fencesqlite.InTx(ctx, db, fn)
		}
	}
	pool, err := sql.Open(driver, source)
	must(t, err)
	t.Cleanup(func() { pool.Close() })
	write := func(text string) error { _, err := pool.Exec(text); return err }
	return func(ctx context.Context, body func(blocktest.Do) error) error {
		return inTx(ctx, pool, nil, func(tx *sql.Tx) error {
			calls := map[string]func() error{"commit": tx.Commit, "rollback": tx.Rollback}
			if name == "raw" {
				calls = nil
			}
			return body(goSteps(ctx, withoutResult(tx.ExecContext), withoutResult(tx.QueryContext), calls))
		})
	}, write
}

func pgxBlock(t *testing.T, db *blocktest.Database) (goBlock, func(string) error) {
	pool, err := pgxpool.New(t.Context(), db.Address)
	must(t, err)
	t.Cleanup(pool.Close)
	write := func(text string) error { _, err := pool.Exec(t.Context(), text); return err }
	return func(ctx context.Context, body func(blocktest.Do) error) error {
		var savepoint pgx.Tx
		var closed bool
		defer func() {
			if closed {
				_ = pool.Ping(t.Context()) // drops a connection that was closed after its return to the pool
			}
		}()
		return fencepgx.InTx(ctx, pool, pgx.TxOptions{}, func(tx pgx.Tx) error {
			return body(goSteps(ctx, withoutResult(tx.Exec), withoutResult(tx.Query), map[string]func() error{
				"begin":     func() error { _, err := tx.Begin(ctx); return err },
				"commit":    func() error { return tx.Commit(ctx) },
				"rollback":  func() error { return tx.Rollback(ctx) },
				"close":     func() error { closed = true; return tx.Conn().Close(ctx) },
				"savepoint": func() (err error) { savepoint, err = tx.Begin(ctx); return err },
				"undo":      func() error { return savepoint.Rollback(ctx) },
			}))
		})
	}, write
}
