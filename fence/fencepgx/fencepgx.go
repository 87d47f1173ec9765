// Package fencepgx provides [fence.InTx] and [fence.Seal] for pgx.
package fencepgx

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/claim"
)

// DB starts transactions: a *pgxpool.Pool or a *pgx.Conn.
type DB interface {
	BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error)
}

// InTx presents every token of ctx, runs fn and commits, in one transaction. Retries and errors are those of
// [fence.InTx].
//
// If db is a connection with an open transaction, InTx runs fn in a savepoint of that transaction, and options must be
// empty. Nothing is then committed or retried, and a lost session is reported as the driver's error. If fn fails and
// its savepoint cannot be rolled back, as when fn has left Rows open, InTx closes the connection.
func InTx(ctx context.Context, db DB, options pgx.TxOptions, fn func(pgx.Tx) error) error {
	if inTransaction(db) {
		return fence.Check(ctx, inSavepoint(ctx, db, options, fn))
	}
	begin := func(ctx context.Context) (tx, error) {
		t, err := db.BeginTx(ctx, options)
		return tx{t}, err
	}
	return fence.Run(ctx, begin, func(t tx) error { return fn(t.Tx) })
}

// Seal admits the tokens of ctx and writes nothing else: from then on older
// tokens are rejected. A holder calls it right after it acquired a lease,
// before its first read of the resource. It refuses a connection with an open transaction.
func Seal(ctx context.Context, db DB) error {
	if inTransaction(db) {
		return errors.New("cannot seal inside an open transaction, because a seal must commit; " +
			"seal before the transaction begins, or pass the pool")
	}
	return InTx(ctx, db, pgx.TxOptions{}, func(pgx.Tx) error { return nil })
}

// Guard returns the guard of db as a [fence.Sealer], which calls [Seal].
func Guard(db DB) fence.Sealer {
	return fence.SealFunc(func(ctx context.Context) error { return Seal(ctx, db) })
}

type tx struct{ pgx.Tx }

func (t tx) Commit(ctx context.Context) error   { return explain(t.Tx.Commit(ctx)) }
func (t tx) Rollback(ctx context.Context) error { return explain(t.Tx.Rollback(ctx)) }

func explain(err error) error {
	if errors.Is(err, pgx.ErrTxClosed) {
		return claim.Ended(err)
	}
	return err
}

func (t tx) Exec(ctx context.Context, query string, args ...any) error {
	_, err := t.Tx.Exec(ctx, query, args...)
	return err
}
