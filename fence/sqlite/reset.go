package sqlite

import (
	"context"
	"database/sql"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/internal/resets"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/lease"
)

// Above returns the marks that are larger than limit, including the minimum mark.
func Above(ctx context.Context, db *sql.DB, limit lease.Token) (all []fence.NamedMark, err error) {
	if err := installed(ctx, db); err != nil {
		return nil, fencesqlite.Translate(err)
	}
	all, err = sqlrows.Marks(ctx, db, `SELECT resource, token FROM fence_high_water WHERE token > ?1
		UNION ALL SELECT '', least FROM fence_settings WHERE least > ?1`, int64(limit))
	return all, fencesqlite.Translate(err)
}

const resetsSQL = `CREATE TABLE IF NOT EXISTS fence_resets (
  id        INTEGER PRIMARY KEY,
  at        TEXT NOT NULL DEFAULT (strftime('%Y-%m-%dT%H:%M:%fZ', 'now')),
  role      TEXT NOT NULL,
  authority TEXT NOT NULL,
  token     INTEGER NOT NULL,
  marks     INTEGER NOT NULL,
  highest   INTEGER NOT NULL
)`

// Reset lowers marks in one transaction, records the reset, and returns the marks that it lowered. It returns
// fence.ErrBusy, with nothing changed, if another writer does not finish in time.
func Reset(ctx context.Context, db *sql.DB, r fence.Reset) (lowered []fence.NamedMark, err error) {
	if err := r.Check(); err != nil {
		return nil, err
	}
	err = write(ctx, db, func(tx *sql.Tx) error {
		if err := installed(ctx, tx); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, resetsSQL); err != nil {
			return err
		}
		return withoutTriggers(ctx, tx, "never lowered", func() error {
			lowered, err = lowerMarks(ctx, tx, r)
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	return lowered, nil
}

func lowerMarks(ctx context.Context, tx *sql.Tx, r fence.Reset) ([]fence.NamedMark, error) {
	lowered, highest, err := sqlguard.Lower(ctx, tx, r, "UPDATE fence_settings SET least = ? WHERE least = ?",
		`UPDATE fence_high_water SET token = ?, holder = NULL, raised_at = strftime('%Y-%m-%dT%H:%M:%fZ', 'now')
		WHERE token = ? AND resource = ?`)
	if len(lowered) > 0 {
		_, err = tx.ExecContext(ctx, "INSERT INTO fence_resets (role, authority, token, marks, highest) "+
			"VALUES (?, ?, ?, ?, ?)", resets.User(), r.Authority, int64(r.To), len(lowered), highest)
	}
	return lowered, err
}

func recentResets(ctx context.Context, q sqlrows.Querier) (all []fence.ResetRecord, err error) {
	if exists, err := hasTable(ctx, q, "fence_resets"); !exists {
		return nil, err
	}
	return sqlrows.Collect(ctx, q, func(r *fence.ResetRecord) []any {
		return []any{(*sqlrows.RFC3339)(&r.At), &r.By, &r.Authority, &r.To, &r.Marks, &r.Highest}
	}, "SELECT at, role, authority, token, marks, highest FROM fence_resets ORDER BY id DESC LIMIT 20")
}
