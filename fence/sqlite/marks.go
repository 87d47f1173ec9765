package sqlite

import (
	"context"
	"database/sql"
	"errors"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// ErrNotInstalled means that the database has no guard.
var ErrNotInstalled = hint.With(errors.New("the database has no guard"),
	"run highwater fence install TARGET --table TABLE --resource EXPRESSION")

func installed(ctx context.Context, q sqlrows.Querier) error {
	for _, name := range []string{"fence_settings", "fence_high_water"} {
		if exists, err := hasTable(ctx, q, name); err != nil {
			return err
		} else if !exists {
			return missing(ctx, q)
		}
	}
	return nil
}

const floorSQL = "SELECT max(least, coalesce((SELECT max(token) FROM fence_high_water), 0)) FROM fence_settings"

// Mark returns a resource's mark. If the resource has no mark of its own, the result is the guard's minimum mark,
// without a holder.
func Mark(ctx context.Context, db *sql.DB, resource string) (m fence.Mark, err error) {
	if err = installed(ctx, db); err == nil {
		err = db.QueryRowContext(ctx, `SELECT coalesce(h.token, s.least), coalesce(h.holder, '')
			FROM fence_settings AS s LEFT JOIN fence_high_water AS h ON h.resource = ?`, resource).
			Scan(&m.Number, &m.Holder)
	}
	return m, fencesqlite.Translate(err)
}

// Floor returns the highest mark, including the minimum mark, or zero if there is none.
// A rebuilt authority must issue only larger tokens.
func Floor(ctx context.Context, db *sql.DB) (lease.Token, error) {
	if err := installed(ctx, db); err != nil {
		return 0, err
	}
	var floor lease.Token
	err := db.QueryRowContext(ctx, floorSQL).Scan(&floor)
	return floor, err
}

// Raise raises a resource's mark, so that tokens below to are rejected. With an empty name it raises every mark,
// including the minimum mark. It never lowers a mark, and returns how many it raised. It returns fence.ErrBusy,
// with nothing changed, if another writer does not finish in time.
func Raise(ctx context.Context, db *sql.DB, resource string, to lease.Token) (raised int64, err error) {
	if err := sqlguard.CheckRaise(resource, to); err != nil {
		return 0, err
	}
	err = write(ctx, db, func(tx *sql.Tx) error {
		if err := installed(ctx, tx); err != nil {
			return err
		}
		const update = "UPDATE fence_high_water SET token = ?1, holder = NULL, " +
			"raised_at = strftime('%Y-%m-%dT%H:%M:%fZ', 'now') WHERE token < ?1"
		const insert = `INSERT INTO fence_high_water (resource, token) SELECT ?2, ?1
			WHERE NOT EXISTS (SELECT 1 FROM fence_high_water WHERE resource = ?2) AND ?1 > (SELECT least FROM fence_settings)`
		if resource == "" {
			if raised, err = sqlrows.Affected(tx.ExecContext(ctx, update, int64(to))); err != nil {
				return err
			}
			if _, err = tx.ExecContext(ctx, "UPDATE fence_settings SET least = ?1 WHERE least < ?1", int64(to)); err != nil {
				return err
			}
			exists, err := hasTable(ctx, tx, "fence_lost")
			if exists {
				_, err = tx.ExecContext(ctx, "DELETE FROM fence_lost")
			}
			return err
		}
		if raised, err = sqlrows.Affected(tx.ExecContext(ctx, update+" AND resource = ?2", int64(to),
			resource)); err != nil || raised > 0 {
			return err
		}
		raised, err = sqlrows.Affected(tx.ExecContext(ctx, insert, int64(to), resource))
		return err
	})
	return raised, err
}

// withoutTriggers drops some triggers on the guard's tables of marks and settings, calls do, and recreates them. It
// selects the triggers whose SQL contains message. No other transaction sees them missing. After an error, the caller
// must roll back.
func withoutTriggers(ctx context.Context, tx *sql.Tx, message string, do func() error) error {
	triggers, err := sqlrows.Collect(ctx, tx, func(o *object) []any { return []any{&o.name, &o.sql} },
		`SELECT name, sql FROM sqlite_schema
		  WHERE type = 'trigger' AND instr(sql, ?) AND tbl_name IN ('fence_high_water', 'fence_settings')`, message)
	if err != nil {
		return err
	}
	for _, t := range triggers {
		if _, err := tx.ExecContext(ctx, "DROP TRIGGER "+quote(t.name)); err != nil {
			return err
		}
	}
	if err := do(); err != nil {
		return err
	}
	for _, t := range triggers {
		if _, err := tx.ExecContext(ctx, t.sql); err != nil {
			return err
		}
	}
	return nil
}
