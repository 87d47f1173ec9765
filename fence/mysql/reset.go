package mysql

import (
	"context"
	"database/sql"
	"errors"
	"slices"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Above returns the marks that are larger than limit, including the minimum mark. If db has a default database, it
// omits the marks that only the tables of other databases can use.
func Above(ctx context.Context, db *sql.DB, limit lease.Token) (all []fence.NamedMark, err error) {
	if err := installed(ctx, db); err != nil {
		return nil, explain(err)
	}
	all, err = sqlrows.Marks(ctx, db, `SELECT resource, token FROM fence.high_water WHERE token > ?
		UNION ALL SELECT '', least FROM fence.settings WHERE least > ?`, int64(limit), int64(limit))
	if err != nil {
		return nil, explain(err)
	}
	users, err := readMarkUsers(ctx, db)
	return slices.DeleteFunc(all, func(m fence.NamedMark) bool { return users.onlyOthers(m.Resource) }), explain(err)
}

// Reset lowers marks in one transaction, records the reset, and returns the marks that it lowered. It needs UPDATE and
// INSERT on the database fence. It evicts nobody, and returns fence.ErrBusy if a transaction holds one of the marks for
// longer than DefaultLockTimeout.
//
// Marks belong to the server. If db has a default database, Reset refuses to lower a mark that a table of another
// database can use.
func Reset(ctx context.Context, db *sql.DB, r fence.Reset) (lowered []fence.NamedMark, err error) {
	if err := r.Check(); err != nil {
		return nil, err
	}
	err = change(ctx, db, DefaultLockTimeout, func(conn *sql.Conn) error {
		if err := installed(ctx, conn); err != nil {
			return err
		}
		current, err := sqlrows.Texts(ctx, conn, "SELECT 1 FROM fence.settings WHERE version >= 3")
		if err != nil {
			return err
		}
		if len(current) == 0 {
			return hint.With(errors.New("the installed guard is too old to be reset"),
				"upgrade it: run highwater fence install again")
		}
		users, err := readMarkUsers(ctx, conn)
		if err != nil {
			return err
		}
		if err := users.checkReset(r.Marks); err != nil {
			return err
		}
		return transact(ctx, conn, func(tx *sql.Tx) error {
			lowered, err = reset(ctx, tx, r)
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return lowered, nil
}

func reset(ctx context.Context, tx *sql.Tx, r fence.Reset) ([]fence.NamedMark, error) {
	if _, err := tx.ExecContext(ctx, "SET @fence_reset = ?", int64(r.To)); err != nil {
		return nil, err
	}
	lowered, highest, err := sqlguard.Lower(ctx, tx, r, "UPDATE fence.settings SET least = ? WHERE least = ?",
		`UPDATE fence.high_water SET token = ?, holder = NULL, raised_at = CURRENT_TIMESTAMP(6), raised_by = USER()
		WHERE token = ? AND resource = ?`)
	if len(lowered) > 0 {
		_, err = tx.ExecContext(ctx, "INSERT INTO fence.resets (role, authority, token, marks, highest) "+
			"VALUES (USER(), ?, ?, ?, ?)", r.Authority, int64(r.To), len(lowered), highest)
	}
	return lowered, err
}

func recentResets(ctx context.Context, q sqlrows.Querier) (all []fence.ResetRecord, err error) {
	all, err = sqlrows.Collect(ctx, q, func(r *fence.ResetRecord) []any {
		return []any{(*sqlrows.UnixMicro)(&r.At), &r.By, &r.Authority, &r.To, &r.Marks, &r.Highest}
	}, `SELECT CAST(UNIX_TIMESTAMP(at) * 1000000 AS SIGNED), role, authority, token, marks,
		highest FROM fence.resets ORDER BY id DESC LIMIT 20`)
	return all, ignore(err, errNoTable) // a guard before version 3 has no table fence.resets
}
