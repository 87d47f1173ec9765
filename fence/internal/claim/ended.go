package claim

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/highwater/highwater/lease"
)

// Ended makes cause match lease.ErrOutcomeUnknown, and explains that the transaction was committed or rolled back
// inside the function that the caller passed to InTx.
func Ended(cause error) error {
	return fmt.Errorf("%w: the transaction ended inside the fenced block, so its writes may be committed; do not "+
		"commit, roll back, run DDL or ignore a database error there: %w", lease.ErrOutcomeUnknown, cause)
}

// InDoubt makes cause match lease.ErrOutcomeUnknown. It is for an error of COMMIT that does not prove a rollback.
func InDoubt(cause error) error {
	return fmt.Errorf("%w: the commit may have succeeded: %w", lease.ErrOutcomeUnknown, cause)
}

// EndedByCall reports whether err shows that the caller's function has itself called Commit or Rollback on its
// transaction. It reports false once ctx has ended, because database/sql then rolls back by itself and returns the same
// error.
func EndedByCall(ctx context.Context, err error) bool {
	return errors.Is(err, sql.ErrTxDone) && ctx.Err() == nil
}

// LeftOpen adds to cause that the rollback has failed too, so the transaction may still be open. It tells the caller to
// close the connection, for cases in which InTx cannot do that.
func LeftOpen(cause, rollback error) error {
	return fmt.Errorf("%w; the transaction could not be ended (%v), so unless the driver has closed its connection, you "+
		"must close that or its pool", cause, rollback)
}
