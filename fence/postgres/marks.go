package postgres

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/lease"
)

// Floor returns the highest mark, including [State.Least], or 0 if there is none. A rebuilt authority must issue
// only higher tokens.
func Floor(ctx context.Context, conn *pgx.Conn) (floor lease.Token, err error) {
	err = read(ctx, conn, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx,
			"select greatest(max(token), (select least from fence.settings)) from fence.high_water").Scan(&floor)
	})
	return floor, err
}

// Raise makes the guard reject tokens below to, and returns the number of marks raised. An empty resource means
// every resource, including those without a mark. No mark is lowered. It evicts the sessions of lower tokens that
// the connection's role may end. If another transaction blocks it for [DefaultLockTimeout], the error is
// [fence.ErrBusy] and no mark has changed.
func Raise(ctx context.Context, conn *pgx.Conn, resource string, to lease.Token) (int64, error) {
	if err := sqlguard.CheckRaise(resource, to); err != nil {
		return 0, err
	}
	if err := CheckWritable(ctx, conn); err != nil {
		return 0, err
	}
	if err := installed(ctx, conn); err != nil {
		return 0, err
	}
	var raised int64
	err := transact(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "set local "+lockTimeout(DefaultLockTimeout)); err != nil {
			return err
		}
		return tx.QueryRow(ctx, "select fence.raise($1, $2)", sql.NullString{String: resource, Valid: resource != ""},
			int64(to)).Scan(&raised)
	})
	return raised, fence.Translate(err)
}
