package fencepgx

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/cancel"
	"github.com/highwater/highwater/fence/internal/claim"
)

// inTransaction reports whether db is a single connection with an open transaction. BEGIN would only cause a warning
// there, and COMMIT would commit the caller's work.
func inTransaction(db DB) bool {
	if pooled, ok := db.(interface{ Conn() *pgx.Conn }); ok {
		db = pooled.Conn()
	}
	conn, ok := db.(interface{ PgConn() *pgconn.PgConn })
	return ok && !conn.PgConn().IsClosed() && conn.PgConn().TxStatus() != 'I'
}

// inSavepoint is InTx for a connection with an open transaction.
func inSavepoint(ctx context.Context, db DB, options pgx.TxOptions, fn func(pgx.Tx) error) (err error) {
	tokens := fence.Tokens(ctx)
	if len(tokens) == 0 {
		return fence.ErrNoToken
	}
	if options != (pgx.TxOptions{}) {
		return errors.New("options must be empty inside an open transaction; give them to that transaction")
	}
	// Enclose fn in a savepoint with a name of our own, because the names that pgx generates can equal those of the
	// caller's savepoints. pgx takes outer for a real transaction, so never call its Commit or Rollback: that would end
	// the caller's transaction.
	outer, err := db.BeginTx(ctx, pgx.TxOptions{BeginQuery: "savepoint fence_block"})
	if err != nil {
		return err
	}
	end := "rollback to fence_block; release fence_block"
	defer func() {
		ctx, done := cancel.Cleanup(ctx)
		defer done()
		_, failed := outer.Exec(ctx, end)
		// If the savepoint could not be ended and the transaction is still open, close the connection. The caller could
		// otherwise commit the block's changes.
		if conn := outer.Conn(); failed != nil && !conn.IsClosed() && conn.PgConn().TxStatus() == 'T' {
			conn.Close(ctx)
		}
		if err == nil {
			err = failed
		}
	}()
	err = pgx.BeginFunc(ctx, outer, func(tx pgx.Tx) error {
		for _, t := range tokens {
			_, err := tx.Exec(ctx, "select fence.enter($1, $2, $3)", t.Resource, t.Number, t.Holder)
			if refusal, ok := errors.AsType[*pgconn.PgError](err); ok && refusal.Code == "25006" {
				return claim.ReadOnly(err)
			} else if err != nil {
				return err
			}
		}
		return fn(tx)
	})
	if err == nil {
		end = "release fence_block"
	}
	return err
}
