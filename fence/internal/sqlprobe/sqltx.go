package sqlprobe

import (
	"context"
	"database/sql"
	"errors"

	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// SQLTx implements Run and Abort of [Tx] for a database/sql driver whose placeholder is "?".
type SQLTx struct{ *sql.Tx }

// Run implements [Tx].
func (tx SQLTx) Run(ctx context.Context, s conform.Statement) (int64, error) {
	return sqlrows.Affected(tx.ExecContext(ctx, s.Text(param), s.Args...))
}

// Abort implements [Tx].
func (tx SQLTx) Abort(context.Context) error { return tx.Rollback() }

// FirstValue returns the first value of a query, or "" if it has no row.
func FirstValue(ctx context.Context, q sqlrows.Querier, s conform.Statement) (string, error) {
	var value sql.NullString
	err := q.QueryRowContext(ctx, s.Text(param), s.Args...).Scan(&value)
	if errors.Is(err, sql.ErrNoRows) {
		err = nil
	}
	return value.String, err
}

func param(int) string { return "?" }
