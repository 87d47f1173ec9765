package fence_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// failingCommit is a transaction of a database that admits every token.
type failingCommit struct{ err error }

func (failingCommit) Exec(context.Context, string, ...any) error { return nil }
func (failingCommit) Rollback(context.Context) error             { return nil }
func (tx failingCommit) Commit(context.Context) error            { return tx.err }

func TestCommitWithoutAResponseHasAnUnknownOutcome(t *testing.T) {
	for cause, unknown := range map[error]bool{
		io.ErrUnexpectedEOF: true, context.DeadlineExceeded: true, sql.ErrTxDone: false,
	} {
		ctx := fence.WithToken(t.Context(), fence.Token{Resource: "invoices/B-1042", Number: 41})
		err := fence.Run(ctx, func(context.Context) (failingCommit, error) { return failingCommit{cause}, nil },
			func(failingCommit) error { return nil })
		if !errors.Is(err, cause) || errors.Is(err, lease.ErrOutcomeUnknown) != unknown ||
			errors.Is(err, fence.ErrEvicted) || ctx.Err() != nil {
			t.Errorf("%v: %v", cause, err)
		}
	}
}

// Each driver keeps an error's severity in its own way.
type (
	pgxError struct {
		driverError
		Severity, SeverityUnlocalized string
	}
	pqError struct {
		driverError
		Severity string
	}
	bunFields map[byte]string
)

func (e *bunFields) Error() string          { return e.Field('C') }
func (e *bunFields) Field(code byte) string { return (*e)[code] }

func TestCommitErrorsMatchTheSharedTable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := fence.WithToken(t.Context(), fence.Token{Resource: "invoices/B-1042", Number: 41})
		for _, row := range testkit.CommitErrors(t, "postgresql") {
			for _, cause := range []error{
				&pgxError{driverError{Code: row.State}, "translated", row.Severity}, &pqError{driverError{Code: row.State}, row.Severity},
				&bunFields{'C': row.State, 'S': "translated", 'V': row.Severity},
			} {
				err := fence.Run(ctx, func(context.Context) (failingCommit, error) { return failingCommit{cause}, nil },
					func(failingCommit) error { return nil })
				if !errors.Is(err, cause) || errors.Is(err, lease.ErrOutcomeUnknown) != row.Unknown {
					t.Errorf("Run returned %v for a %T, want %v, and an unknown outcome: %v", err, cause, cause, row.Unknown)
				}
			}
		}
	})
}

type failingRollback struct {
	failingCommit
	rollback error
}

func (tx failingRollback) Rollback(context.Context) error { return tx.rollback }

func TestRunSaysWhenTheCallerMustCloseTheConnection(t *testing.T) {
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: "invoices/B-1042", Number: 41})
	for rollback, open := range map[error]bool{context.DeadlineExceeded: true, nil: false, io.EOF: false, sql.ErrTxDone: false} {
		tx := failingRollback{failingCommit{context.DeadlineExceeded}, rollback}
		for _, result := range []error{nil, errors.New("the job failed")} {
			err := fence.Run(ctx, func(context.Context) (failingRollback, error) { return tx, nil },
				func(failingRollback) error { return result })
			if want := cmp.Or(result, tx.err); !errors.Is(err, want) || strings.Contains(err.Error(), "must close") != open {
				t.Errorf("Run with the rollback's error %v returned %v, want %v, and advice to close: %v", rollback, err, want, open)
			}
		}
	}
}

// recorder is a transaction that records the resources that it claims.
type recorder struct {
	failingCommit
	claimed []any
}

func (tx *recorder) Exec(_ context.Context, _ string, args ...any) error {
	tx.claimed = append(tx.claimed, args[0])
	return nil
}

// Two transactions that claim the same resources in different orders could deadlock.
func TestRunClaimsInResourceOrder(t *testing.T) {
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: "b", Number: 1}, fence.Token{Resource: "a", Number: 2},
		fence.Token{Resource: "c", Number: 3})
	tx := &recorder{}
	err := fence.Run(ctx, func(context.Context) (*recorder, error) { return tx, nil }, func(*recorder) error { return nil })
	if err != nil || !slices.Equal(tx.claimed, []any{"a", "b", "c"}) {
		t.Errorf("claimed %v, %v", tx.claimed, err)
	}
}

// interrupted is a transaction whose commit is cancelled, of a driver that then returns the context's cause.
type interrupted struct {
	failingRollback
	cancel func()
}

func (tx interrupted) Commit(ctx context.Context) error {
	tx.cancel()
	return context.Cause(ctx)
}

// An errgroup cancels its context with the error of another goroutine.
func TestCauseOfAContextSaysNothingAboutTheTransaction(t *testing.T) {
	for _, cause := range []error{errors.New("another job failed"), io.EOF, &pqError{driverError{Code: "40001"}, "ERROR"}} {
		for _, committing := range []bool{false, true} {
			ctx, cancel := context.WithCancelCause(fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 41}))
			tx, begun := interrupted{failingRollback{rollback: sql.ErrTxDone}, func() { cancel(cause) }}, false
			begin := func(context.Context) (interrupted, error) {
				if begun {
					return tx, errors.New("the only connection is in use")
				}
				begun = true
				return tx, nil
			}
			err := fence.Run(ctx, begin, func(interrupted) error {
				if committing {
					return nil
				}
				return tx.Commit(ctx) // like any call with ctx
			})
			if !errors.Is(err, cause) || errors.Is(err, lease.ErrOutcomeUnknown) != committing || errors.Is(err, fence.ErrEvicted) {
				t.Errorf("Run returned %v, want %v, no eviction, and an unknown outcome: %t", err, cause, committing)
			}
		}
	}
}
