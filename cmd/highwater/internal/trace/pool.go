package trace

import (
	"context"
	"database/sql"
	"time"
)

// queryTimeout ends the wait for a server that has stopped responding.
const queryTimeout = 5 * time.Minute

// pool runs each call in a transaction, which begins with the statement in setup unless setup is empty.
type pool struct {
	db    *sql.DB
	setup string
}

func (p pool) transact(ctx context.Context, readOnly bool, do func(context.Context, *sql.Tx) error) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	tx, err := p.db.BeginTx(ctx, &sql.TxOptions{ReadOnly: readOnly})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if p.setup != "" {
		if _, err := tx.ExecContext(ctx, p.setup); err != nil {
			return err
		}
	}
	if err := do(ctx, tx); err != nil {
		return err
	}
	return tx.Commit()
}

func (p pool) exec(ctx context.Context, statements ...string) error {
	return p.transact(ctx, false, func(ctx context.Context, tx *sql.Tx) error {
		for _, s := range statements {
			if _, err := tx.ExecContext(ctx, s); err != nil {
				return err
			}
		}
		return nil
	})
}

// each runs a query. For every row, it scans the columns to the pointers in into, and then calls row.
func (p pool) each(ctx context.Context, query string, into []any, row func()) error {
	return p.transact(ctx, true, func(ctx context.Context, tx *sql.Tx) error {
		rows, err := tx.QueryContext(ctx, query)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			if err := rows.Scan(into...); err != nil {
				return err
			}
			row()
		}
		return rows.Err()
	})
}

// scan runs a query that has one row.
func (p pool) scan(ctx context.Context, query string, into ...any) error {
	return p.each(ctx, query, into, func() {})
}

// reconnect discards the idle connections, which may have timed out, or have a file open that was replaced.
func (p pool) reconnect() {
	p.db.SetMaxIdleConns(-1)
	p.db.SetMaxIdleConns(1)
}
