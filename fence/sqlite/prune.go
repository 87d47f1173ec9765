package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/internal/prune"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/lease"
)

// Prune removes old marks, in short transactions between those of other writers. After an error, the guard is
// consistent and Prune can be called again.
func Prune(ctx context.Context, db *sql.DB, p fence.Prune) (fence.Pruned, error) {
	timeout, err := prune.Timeout(p)
	if err != nil {
		return fence.Pruned{}, err
	}
	result, err := prune.Run(ctx, pruner{db, timeout}, p)
	return result, fencesqlite.Translate(err)
}

// RehearsePruning implements [conform.Pruner].
func (p *Prober) RehearsePruning(ctx context.Context, pruning conform.Pruning) ([]error, error) {
	return prune.Rehearse(ctx, pruner{db: p.db}, pruning)
}

type pruner struct {
	db          *sql.DB
	lockTimeout time.Duration
}

func (p pruner) Inspect(ctx context.Context) (g prune.Guard, err error) {
	if err := installed(ctx, p.db); err != nil {
		return g, err
	}
	lost, err := p.hasRow(ctx, "fence_lost", "1")
	if err != nil {
		return g, err
	}
	var have int
	switch err := p.db.QueryRowContext(ctx, "SELECT version, least FROM fence_settings").Scan(&have, &g.Least); {
	case lost, err == sql.ErrNoRows:
		return g, prune.ErrLost
	case err != nil:
		return g, err
	case have > version:
		return g, tooNew(have)
	}
	g.AllowInsert, err = p.hasRow(ctx, "fence_exemptions", "kind = 'insert'")
	return g, err
}

// hasRow reports whether a table has a row that meets condition. It reports false if the table is missing, as in older
// guards.
func (p pruner) hasRow(ctx context.Context, table, condition string) (found bool, err error) {
	if found, err = hasTable(ctx, p.db, table); found {
		err = p.db.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM "+table+" WHERE "+condition+")").Scan(&found)
	}
	return found, err
}

func (p pruner) Page(ctx context.Context, after string, age time.Duration, limit int) ([]prune.Mark, error) {
	return sqlrows.Collect(ctx, p.db, (*prune.Mark).Fields, `
		SELECT resource, token, holder IS NOT NULL, raised_at <= ? FROM fence_high_water
		 WHERE resource > ? ORDER BY resource LIMIT ?`,
		time.Now().Add(-age).UTC().Format("2006-01-02T15:04:05.000Z"), after, limit)
}

// Transact implements [prune.Store]. It retries a busy transaction until the lock timeout, because it cannot set the
// busy timeout of the caller's connections.
func (p pruner) Transact(ctx context.Context, do func(prune.Tx) error) error {
	for end := time.Now().Add(p.lockTimeout); ; time.Sleep(10 * time.Millisecond) {
		err := write(ctx, p.db, func(tx *sql.Tx) error { return do(pruneTx{tx}) })
		if !errors.Is(err, fence.ErrBusy) || !time.Now().Before(end) {
			return err
		}
	}
}

type pruneTx struct{ *sql.Tx }

func (tx pruneTx) checkFloor(ctx context.Context, want lease.Token) error {
	found, err := sqlrows.Texts(ctx, tx, "SELECT 1 FROM fence_settings WHERE least = ?", int64(want))
	if err == nil && found == nil {
		return prune.ErrFloorMoved
	}
	return err
}

func (tx pruneTx) RaiseFloor(ctx context.Context, from, to lease.Token, keep []string) error {
	if err := tx.checkFloor(ctx, from); err != nil {
		return err
	}
	for _, name := range keep {
		_, err := tx.ExecContext(ctx, `INSERT INTO fence_high_water (resource, token) SELECT ?1, ?2
			WHERE NOT EXISTS (SELECT 1 FROM fence_high_water WHERE resource = ?1)`, name, int64(max(from, 1)))
		if err != nil {
			return err
		}
	}
	_, err := tx.ExecContext(ctx, "UPDATE fence_settings SET least = ?", int64(to))
	return err
}

func (tx pruneTx) Remove(ctx context.Context, floor lease.Token, names []string) (removed int64, err error) {
	if err := tx.checkFloor(ctx, floor); err != nil {
		return 0, err
	}
	list, args := sqlrows.List("?", names)
	err = withoutTriggers(ctx, tx.Tx, "a mark is never deleted", func() error {
		removed, err = sqlrows.Affected(tx.ExecContext(ctx,
			"DELETE FROM fence_high_water WHERE resource IN ("+list+") AND token < ?", append(args, int64(floor))...))
		return err
	})
	return removed, err
}

func (tx pruneTx) Enter(ctx context.Context, t fence.Token) error {
	return fencesqlite.Enter(ctx, tx.Tx, t)
}
