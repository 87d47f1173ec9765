package postgres

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Above returns the marks that are higher than limit. If the minimum mark ([State.Least]) is among them, it has an
// empty resource name. It only reads.
func Above(ctx context.Context, conn *pgx.Conn, limit lease.Token) (marks []fence.NamedMark, err error) {
	err = read(ctx, conn, func(tx pgx.Tx) error {
		marks, err = collect[fence.NamedMark](ctx, tx, `
			select resource, token from fence.high_water where token > $1
			union all select '', s.least from fence.settings s where s.least > $1 order by 1`, int64(limit))
		return err
	})
	return marks, err
}

// Reset lowers the marks that still have the listed tokens, records the reset, and returns the lowered marks. It
// requires membership in the role that owns the guard. It evicts nobody: if a transaction keeps one of the marks locked
// for [DefaultLockTimeout], the error is [fence.ErrBusy] and nothing has changed.
func Reset(ctx context.Context, conn *pgx.Conn, r fence.Reset) (lowered []fence.NamedMark, err error) {
	if err := r.Check(); err != nil {
		return nil, err
	}
	if err := CheckWritable(ctx, conn); err != nil {
		return nil, err
	}
	var have int
	err = read(ctx, conn, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, "select version from fence.settings").Scan(&have)
	})
	if err != nil {
		return nil, err
	}
	if have < 4 {
		return nil, hint.With(errors.New("the guard is too old to record a reset"),
			"run highwater fence install again for one table")
	}
	resources, tokens := make([]string, len(r.Marks)), make([]int64, len(r.Marks))
	for i, m := range r.Marks {
		resources[i], tokens[i] = m.Resource, int64(m.Token)
	}
	err = transact(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, builtinSearchPath+"; set local "+lockTimeout(DefaultLockTimeout)); err != nil {
			return err
		}
		lowered, err = collect[fence.NamedMark](ctx, tx,
			"select * from fence._reset($1::text[], $2::bigint[], $3::bigint, $4::text)",
			resources, tokens, int64(r.To), r.Authority)
		return err
	})
	if err != nil {
		return nil, err
	}
	return lowered, nil
}
