package fence

import (
	"context"
	"database/sql"
	"errors"
	"math/rand/v2"
	"reflect"
	"sync"
	"time"

	"github.com/highwater/highwater/fence/internal/cancel"
	"github.com/highwater/highwater/fence/internal/claim"
	"github.com/highwater/highwater/lease"
)

// Tx is one transaction of a PostgreSQL driver.
type Tx interface {
	Exec(ctx context.Context, query string, args ...any) error
	Commit(ctx context.Context) error
	// Rollback aborts the transaction unless it was committed. It can be called twice.
	//
	// If the function fn that was passed to [Run] has itself ended the transaction, the errors of Commit and Rollback
	// should match lease.ErrOutcomeUnknown.
	//
	// If Rollback fails and the transaction may still be open, it must close the connection. The connection's next user
	// could otherwise commit the changes.
	Rollback(ctx context.Context) error
}

// attempts bounds how often a transaction is run that the database refuses as
// not serializable (40001) or as part of a deadlock (40P01).
const attempts = 10

// Run is [InTx] for any PostgreSQL driver. It calls begin, presents the tokens of ctx in resource order to avoid
// deadlocks, calls fn and commits. begin must return a new transaction that has run no query.
func Run[T Tx](ctx context.Context, begin func(context.Context) (T, error), fn func(T) error) error {
	tokens := Tokens(ctx)
	if len(tokens) == 0 {
		return ErrNoToken
	}
	for n := 1; ; n++ {
		err := once(ctx, tokens, begin, fn)
		d := readDriverError(err)
		if d.state == stateSerialization && d.inGuard() {
			// The guard refused the transaction because its snapshot may miss an older token's write. A retry would
			// fail too for as long as such writes continue, so seal first to stop them.
			if sealed := once(ctx, tokens, begin, nil); sealed != nil {
				err, d = sealed, readDriverError(sealed)
			}
		}
		if ended, ok := err.(sessionEnded); ok {
			return Check(ctx, diagnose(ctx, tokens, begin, ended))
		}
		if n == attempts || d.state != stateSerialization && d.state != stateDeadlock {
			return Check(ctx, err)
		}
		// Jitter keeps conflicting transactions from colliding again.
		select {
		case <-ctx.Done():
			return err
		case <-time.After(rand.N(time.Millisecond << n)):
		}
	}
}

// once runs one transaction; without fn it is a seal.
func once[T Tx](ctx context.Context, tokens []Token, begin func(context.Context) (T, error), fn func(T) error) error {
	tx, err := begin(ctx)
	if err != nil {
		return err
	}
	var claims claim.Set
	defer claims.End()
	abort := sync.OnceValue(func() error { return rollback(ctx, tx) })
	defer abort()
	if err := enter(ctx, tx, &claims, tokens, fn == nil); err != nil {
		return afterRollback(err, abort())
	}
	if fn != nil {
		err = fn(tx)
	}
	if err == nil {
		// Check for cancellation now, because a cancellation during the commit would leave the outcome unknown.
		err = ctx.Err()
	}
	if err == nil {
		if err = commitError(withoutCause(ctx, tx.Commit(ctx))); errors.Is(err, lease.ErrOutcomeUnknown) {
			return afterRollback(err, abort()) // roll back, in case the COMMIT was never sent
		}
		return err
	}
	failed := abort()
	switch {
	case errors.Is(failed, lease.ErrOutcomeUnknown):
		return claim.Ended(err)
	case failed != nil && disconnected(withoutCause(ctx, err)):
		// This transaction's session has ended: err reports a lost connection, and the rollback failed too. err alone
		// would not prove that, because it could come from some other connection that fn uses.
		return sessionEnded{err, false}
	}
	return afterRollback(err, failed)
}

// afterRollback adds a rollback's failure to err, unless the failure shows that the transaction or its session has
// ended.
func afterRollback(err, failed error) error {
	// This interface recognizes an error of pgx, which closes its connection after any failed rollback. The transaction
	// has then ended.
	var pgx interface{ SafeToRetry() bool }
	if failed == nil || disconnected(failed) || errors.As(failed, &pgx) ||
		errors.Is(failed, sql.ErrTxDone) || errors.Is(failed, lease.ErrOutcomeUnknown) {
		return err
	}
	return claim.LeftOpen(err, failed)
}

func rollback(ctx context.Context, tx Tx) error {
	ctx, done := cancel.Cleanup(ctx)
	defer done()
	return tx.Rollback(ctx)
}

// enter presents the tokens. If readCommitted is set, it first changes the transaction's isolation level to READ
// COMMITTED.
func enter(ctx context.Context, tx Tx, claims *claim.Set, tokens []Token, readCommitted bool) error {
	if readCommitted {
		if err := tx.Exec(ctx, "set transaction isolation level read committed"); err != nil {
			return err
		}
	}
	for _, t := range tokens {
		own, err := claims.Present(claim.Token(t), func() error {
			return tx.Exec(ctx, "select fence.enter($1, $2, $3)", t.Resource, t.Number, t.Holder)
		})
		switch state := readDriverError(err).state; {
		case state == stateLockTimeout && own:
			return &BusyError{Resource: t.Resource, Cause: claim.Unsealed(err), Own: true}
		case state == stateLockTimeout:
			return &BusyError{Resource: t.Resource, Cause: err}
		case state == stateReadOnly:
			return claim.ReadOnly(err)
		case err != nil:
			return err
		}
	}
	return nil
}

// Seal presents the tokens of ctx to a PostgreSQL guard without writing data, so that older tokens are rejected
// from now on. Call it after acquiring a lease and before reading the resource.
func Seal(ctx context.Context, db *sql.DB) error {
	return Check(ctx, cancel.Abandon(ctx, func() error {
		return InTx(ctx, db, nil, func(*sql.Tx) error { return nil })
	}))
}

// InTx runs fn in a PostgreSQL transaction with the tokens of ctx, and commits. options may be nil, and cannot be
// read-only, because presenting a token locks its mark. Errors pass
// through [Check]; without a token, the error is [ErrNoToken]. After a serialization failure (40001) or a
// deadlock (40P01), fn runs again in a new transaction, so it must be safe to repeat. A rejected token is never
// retried. fn must not commit or roll back the transaction itself. If it calls Commit or Rollback, the outcome is
// unknown; InTx does not notice a COMMIT or ROLLBACK that fn sends as SQL.
//
// If a newer token ends the session, the error is an [*EvictedError]. After an error that matches
// lease.ErrOutcomeUnknown the commit may have succeeded; after any other, nothing was committed. If the rollback
// failed too, the error says that the caller must close the pool, whose next transaction could commit the changes.
func InTx(ctx context.Context, db *sql.DB, options *sql.TxOptions, fn func(*sql.Tx) error) error {
	begin := func(ctx context.Context) (*sql.Tx, error) { return db.BeginTx(ctx, options) }
	return InTxOf(ctx, begin, func(tx *sql.Tx) error {
		err := fn(tx)
		// With Bun's driver, detect a failed transaction by running a harmless statement, because that driver reports
		// success for the commit of a failed transaction. UNLISTEN is used because, unlike a query, it also works while
		// fn has left Rows open.
		if err == nil && reflect.TypeOf(db.Driver()).String() == "pgdriver.Driver" {
			_, err = tx.ExecContext(ctx, "unlisten fence_block")
		}
		return err
	})
}

// SQLTx is a *sql.Tx, or an ORM's transaction that is built on one. ExecContext must pass the query and its arguments
// to the driver unchanged. Commit must return nil if the database has committed, even if a hook has failed since.
type SQLTx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	Commit() error
	Rollback() error
}

// InTxOf is [InTx] for an ORM's own transaction. begin can be called several times, and must return a new transaction
// that has run no query. docs/develop/go-orms.md has a recipe for each ORM.
func InTxOf[T SQLTx](ctx context.Context, begin func(context.Context) (T, error), fn func(T) error) error {
	adapt := func(ctx context.Context) (*sqlTx[T], error) {
		tx, err := begin(ctx)
		return &sqlTx[T]{own: tx, began: ctx}, err
	}
	return Run(ctx, adapt, func(tx *sqlTx[T]) error { return fn(tx.own) })
}

type sqlTx[T SQLTx] struct {
	own   T
	began context.Context
	ended bool // prevents a rollback of an ended transaction, for which an ORM would still run its rollback hooks
}

func (tx *sqlTx[T]) Exec(ctx context.Context, query string, args ...any) error {
	_, err := tx.own.ExecContext(ctx, query, args...)
	return err
}

func (tx *sqlTx[T]) Commit(context.Context) error {
	err := tx.own.Commit()
	tx.ended = err == nil
	return tx.explain(err)
}

func (tx *sqlTx[T]) Rollback(context.Context) error {
	if tx.ended {
		return nil
	}
	tx.ended = true
	return tx.explain(tx.own.Rollback())
}

func (tx *sqlTx[T]) explain(err error) error {
	if claim.EndedByCall(tx.began, err) {
		return claim.Ended(err)
	}
	return err
}
