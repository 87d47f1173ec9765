package fencemysql

import (
	"cmp"
	"context"
	"database/sql"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/claim"
)

// DDL commits a transaction and a deadlock rolls it back, after which statements, COMMIT and ROLLBACK still succeed. A
// savepoint shows whether it is still the same transaction. Only MariaDB runs the comments, in the same round trip.
const (
	// implicitCommits matches the counters of statements that commit implicitly.
	implicitCommits = "Variable_name RLIKE '^Com_(alter|analyze|check$|create|drop|flush|grant|lock|optimize|rename|repair|" +
		"revoke|truncate)' AND Variable_name NOT LIKE '%temporary%'"
	// counts has one row on MariaDB. undone includes each failed statement, as well as a deadlock. The WHERE clause
	// changes no sum, but spares the server the other variables in every block.
	counts = "(SELECT SUM(IF(Variable_name = 'Handler_rollback', Variable_value, 0)) undone, " +
		"SUM(IF(Variable_name = 'Com_rollback', Variable_value, 0)) rollbacks, " +
		"SUM(IF(Variable_name = 'Com_commit' OR " + implicitCommits + ", Variable_value, 0)) commits " +
		"FROM information_schema.SESSION_STATUS " +
		"WHERE (Variable_name LIKE 'Com%' OR Variable_name = 'Handler_rollback') AND Variable_value <> '0') counts"
	lostNothing = "SELECT undone = @fence_undone OR rollbacks = @fence_rollbacks AND commits > @fence_commits FROM " + counts

	startBlock = "/*M! BEGIN NOT ATOMIC SELECT * INTO @fence_undone, @fence_rollbacks, @fence_commits FROM " + counts +
		"; */ SAVEPOINT fence_block /*M! ; END */"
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
		"SELECT 1 INTO @fence_safe FROM DUAL WHERE "+condition+" /*M! AND ("+lostNothing+") */")
	if err != nil {
		return false
	}
	n, err := result.RowsAffected()
	return err == nil && n == 1 && !endedByServer(ctx, tx)
}

// endedByServer reports whether no statement in the session's life can have ended its last transaction. On MySQL, counts
// from the start of the block would cost every block another round trip.
func endedByServer(ctx context.Context, tx fence.SQLTx) bool {
	querier, ok := tx.(interface {
		QueryContext(context.Context, string, ...any) (*sql.Rows, error)
	})
	if !ok {
		return false
	}
	rows, err := querier.QueryContext(ctx,
		"SHOW SESSION STATUS WHERE Variable_name IN ('Com_begin', 'Com_commit', 'Com_rollback') OR "+implicitCommits)
	if err != nil {
		return true
	}
	defer rows.Close()
	var unended int64
	for rows.Next() {
		var name string
		var count int64
		if err := rows.Scan(&name, &count); err != nil {
			return true
		}
		if name == "Com_begin" {
			unended += count
		} else {
			unended -= count
		}
	}
	return rows.Err() != nil || unended == 1
}
