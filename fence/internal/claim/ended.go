package claim

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/highwater/highwater/lease"
)

// Ended makes cause match lease.ErrOutcomeUnknown, and explains that the transaction ended inside the caller's fenced
// block.
func Ended(cause error) error {
	return fmt.Errorf("%w: the transaction ended inside the fenced block, so its writes may be committed; do not "+
		"commit, roll back, run DDL or ignore a database error there: %w", lease.ErrOutcomeUnknown, cause)
}

// InDoubt adds an unknown outcome to an error of COMMIT that does not prove a rollback.
func InDoubt(cause error) error {
	return fmt.Errorf("%w: the commit may have succeeded: %w", lease.ErrOutcomeUnknown, cause)
}

// EndedByCall reports whether err shows that the block has called Commit or Rollback. Once ctx has ended, it shows
// nothing, because database/sql then rolls back by itself.
func EndedByCall(ctx context.Context, err error) bool {
	return errors.Is(err, sql.ErrTxDone) && ctx.Err() == nil
}

// LeftOpen adds a failed rollback to the error of a block whose connection the helper cannot close.
func LeftOpen(cause, rollback error) error {
	return fmt.Errorf("%w; the transaction could not be ended (%v), so unless the driver has closed its connection, you "+
		"must close that or its pool", cause, rollback)
}
