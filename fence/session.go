package fence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/highwater/highwater/fence/internal/claim"
)

// confirmWait bounds the transaction that asks the guard why a session ended.
const confirmWait = 5 * time.Second

// sessionEnded wraps the error of a transaction whose database session ended after the guard had admitted its tokens.
type sessionEnded struct {
	error
	committing bool
}

// disconnected reports whether err is what a driver returns for an evicted session. An SQLSTATE that gives another
// reason, such as an idle timeout, does not count.
func disconnected(err error) bool {
	if state := readDriverError(err).state; state != "" {
		return state == stateTerminated || strings.HasPrefix(state, "08")
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return false
	}
	// pgx returns an error with this method when it is asked to use a connection that it has closed.
	var unsent interface{ SafeToRetry() bool }
	return errors.Is(err, driver.ErrBadConn) || errors.Is(err, sql.ErrConnDone) || errors.Is(err, io.EOF) ||
		errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, new(*net.OpError)) || errors.As(err, &unsent)
}

// withoutCause returns ctx.Err() if err is context.Cause(ctx) or wraps it, and otherwise returns err. The cause can be
// any error, such as another goroutine's lost connection, and must not be mistaken for a failure of this transaction.
func withoutCause(ctx context.Context, err error) error {
	if ended := ctx.Err(); ended != nil && !errors.Is(err, ended) && errors.Is(err, context.Cause(ctx)) {
		return ended
	}
	return err
}

// commitError wraps the error of a commit if the session has ended, or if the commit may have succeeded. Otherwise it
// returns err. It assumes that COMMIT was sent unless the driver says otherwise, which only pgx can do.
// clients/testdata/commit-errors.csv has the cases.
func commitError(err error) error {
	var pgx interface{ SafeToRetry() bool }
	unsent := errors.As(err, &pgx) && pgx.SafeToRetry()
	reported := readDriverError(err)
	state := reported.state
	switch {
	case disconnected(err):
		return sessionEnded{err, !unsent}
	case unsent:
		return err
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded),
		state == stateUnknown, state == stateInternal,
		reported.severity == "PANIC", state == stateDiskFull, state == stateIOError, // the commit may be in the WAL
		strings.HasPrefix(state, "57P"): // the server is shutting down
		return claim.InDoubt(err)
	}
	return err
}

// diagnose returns an [*EvictedError] for the lost session e, unless it finds that the session was not evicted. The
// server does not say why it has ended a session. So diagnose tests whether the tokens are stale, by presenting them in
// a new transaction that it rolls back. That test is impossible if the caller has only a single connection.
func diagnose[T Tx](ctx context.Context, tokens []Token, begin func(context.Context) (T, error), e sessionEnded) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), confirmWait)
	defer cancel()
	tx, err := begin(ctx)
	if err == nil {
		var claims claim.Set
		err = enter(ctx, tx, &claims, tokens, true)
		tx.Rollback(ctx)
		claims.End()
	}
	evicted := &EvictedError{Resource: tokens[0].Resource, Token: tokens[0].Number, InDoubt: e.committing, Cause: e.error}
	var stale *StaleTokenError
	var network *net.OpError
	switch {
	case errors.As(Translate(err), &stale):
		evicted.Resource, evicted.Token, evicted.Cause = stale.Resource, stale.Token, fmt.Errorf("%w: %w", stale, e.error)
	// This was no eviction if the tokens are still current and nobody terminated the session, or if the server accepts
	// no connections.
	case err == nil && readDriverError(e.error).state != stateTerminated,
		errors.As(err, &network) && network.Op == "dial", readDriverError(err).state == stateNotAccepting:
		if e.committing {
			return claim.InDoubt(e.error)
		}
		return e.error
	}
	return evicted
}
