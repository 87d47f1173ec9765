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
