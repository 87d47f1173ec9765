package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// failingCommit is a transaction of a database that admits every token.
type failingCommit struct{ err error }

func (failingCommit) Exec(context.Context, string, ...any) error { return nil }
func (failingCommit) Rollback(context.Context) error             { return nil }
func (tx failingCommit) Commit(context.Context) error            { return tx.err }

func TestCommitWithoutAResponseHasAnUnknownOutcome(t *testing.T) {
	for cause, unknown := range map[error]bool{
		io.ErrUnexpectedEOF: true, context.DeadlineExceeded: true, &driverError{Code: "57P02"}: true,
		&driverError{Code: "23505"}: false, sql.ErrTxDone: false,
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
