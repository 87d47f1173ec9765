package fencemysql

import (
	"cmp"
	"context"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/claim"
)

// DDL commits a transaction and a deadlock rolls it back, after which statements, COMMIT and ROLLBACK still succeed. A
// savepoint shows whether it is still the same transaction. Only MariaDB runs the comments, in the same round trip.
const (
	rollbacks = "(SELECT VARIABLE_VALUE FROM information_schema.SESSION_STATUS WHERE VARIABLE_NAME = 'HANDLER_ROLLBACK')"

	startBlock = "/*M! BEGIN NOT ATOMIC SELECT " + rollbacks + " INTO @fence_rollbacks; */ SAVEPOINT fence_block /*M! ; END */"
	// A leftover claim is void in the next transaction. MariaDB only infers where that starts, so clear it there.
	endBlock = "/*M! BEGIN NOT ATOMIC CALL fence.leave(); */ RELEASE SAVEPOINT fence_block /*M! ; END */"
)

// runBlock calls fn, and reports an unknown outcome if the transaction has ended meanwhile.
func runBlock[T fence.SQLTx](ctx context.Context, tx T, fn func(T) error) error {
	if _, err := tx.ExecContext(ctx, startBlock); err != nil {
		return err
	}
	err := fn(tx)
	if retryable(err) {
		return err
	}
	_, released := tx.ExecContext(ctx, endBlock)
	isMissing := errorNumber(released) == errNoSavepoint
	switch {
	case isMissing && err == nil && committedSafely(ctx, tx):
		return nil
	case isMissing, claim.EndedByCall(ctx, released):
		return claim.Ended(cmp.Or(err, released))
	}
	return cmp.Or(err, released)
}

// committedSafely reports whether a transaction ended without a rollback, and under an enforcing guard, which has
// rejected any later write.
func committedSafely(ctx context.Context, tx fence.SQLTx) bool {
	condition := "NOT @fence_cooperative"
	_, err := tx.ExecContext(ctx, "CALL fence.is_cooperative(DATABASE())")
	if n := errorNumber(err); n == errNoProcedure || n == errNoExecute { // the server has never had such a guard
		condition = "TRUE"
	} else if err != nil {
		return false
	}
	// A SQLTx returns no rows, but SELECT INTO counts them as affected.
	result, err := tx.ExecContext(ctx,
		"SELECT 1 INTO @fence_safe FROM DUAL WHERE "+condition+" /*M! AND "+rollbacks+" - @fence_rollbacks = 0 */")
	if err != nil {
		return false
	}
	n, err := result.RowsAffected()
	return err == nil && n == 1
}
