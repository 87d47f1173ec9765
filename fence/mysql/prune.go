package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/internal/prune"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Prune removes old marks while writers continue. It needs SELECT, INSERT, UPDATE and DELETE on the database fence, and
// evicts nobody. After an error, the guard is consistent and Prune can be called again.
//
// All databases of a server share the same marks. So if db has a default database, Prune refuses to run while another
// database has a guarded table.
func Prune(ctx context.Context, db *sql.DB, p fence.Prune) (result fence.Pruned, err error) {
	timeout, err := prune.Timeout(p)
	if err != nil {
		return result, err
	}
	err = change(ctx, db, (timeout + time.Second - 1).Truncate(time.Second), func(conn *sql.Conn) error {
		if err := installed(ctx, conn); err != nil {
			return err
		}
		users, err := readMarkUsers(ctx, conn)
		if err != nil {
			return err
		}
		if others := usersOf(users.others, ""); others != nil {
			return hint.With(fmt.Errorf("the server's marks also guard %s", strings.Join(others, ", ")),
				"if all databases of this server use the same cluster, leave the database out of the URL")
		}
		result, err = prune.Run(ctx, pruner{conn}, p)
		return err
	})
	return result, err
}

// RehearsePruning implements [conform.Pruner].
func (p *Prober) RehearsePruning(ctx context.Context, pruning conform.Pruning) (verdicts []error, err error) {
	err = change(ctx, p.db, prune.LockTimeout, func(conn *sql.Conn) error {
		verdicts, err = prune.Rehearse(ctx, pruner{conn}, pruning)
		return err
	})
	return verdicts, err
}

type pruner struct{ conn *sql.Conn }

func (p pruner) Inspect(ctx context.Context) (g prune.Guard, err error) {
	var have int
	switch err := p.conn.QueryRowContext(ctx, "SELECT version, least FROM fence.settings").Scan(&have, &g.Least); {
	case err == sql.ErrNoRows:
		return g, prune.ErrLost
	case err != nil:
		return g, err
	case have < 4:
		return g, prune.ErrTooOld
	case have > version:
		return g, tooNew(have)
	}
	var lost bool
	err = p.conn.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM fence.lost),
		EXISTS (SELECT 1 FROM fence.exemptions WHERE JSON_CONTAINS(exemptions, 'true', '$.allow_insert'))`,
	).Scan(&lost, &g.AllowInsert)
	if lost {
		return g, prune.ErrLost
	}
	return g, err
}

func (p pruner) Page(ctx context.Context, after string, age time.Duration, limit int) ([]prune.Mark, error) {
	return sqlrows.Collect(ctx, p.conn, (*prune.Mark).Fields, `
		SELECT resource, token, holder IS NOT NULL, UNIX_TIMESTAMP(raised_at) <= @@timestamp - ?
		  FROM fence.high_water WHERE resource > ? ORDER BY resource LIMIT ?`, age.Seconds(), after, limit)
}

func (p pruner) Transact(ctx context.Context, do func(prune.Tx) error) error {
	return explain(transact(ctx, p.conn, func(tx *sql.Tx) error { return do(pruneTx{tx}) }))
}

type pruneTx struct{ *sql.Tx }

// RaiseFloor implements [prune.Tx]. It locks the marks before the row of fence.settings, because writers use that order
// (in fence.admit). Its INSERT IGNORE also locks the marks that already exist, so a concurrent prune cannot remove them
// before the minimum mark has been raised.
func (tx pruneTx) RaiseFloor(ctx context.Context, from, to lease.Token, keep []string) error {
	for batch := range slices.Chunk(keep, prune.BatchSize) {
		rows, args := sqlrows.List(fmt.Sprintf("(?, %d, USER())", max(from, 1)), batch)
		_, err := tx.ExecContext(ctx,
			"INSERT IGNORE INTO fence.high_water (resource, token, raised_by) VALUES "+rows, args...)
		if err != nil {
			return err
		}
	}
	n, err := sqlrows.Affected(tx.ExecContext(ctx, "UPDATE fence.settings SET least = ? WHERE least = ?",
		int64(to), int64(from)))
	if err == nil && n == 0 {
		return prune.ErrFloorMoved
	}
	return err
}

func (tx pruneTx) Remove(ctx context.Context, floor lease.Token, names []string) (int64, error) {
	var least lease.Token
	if err := tx.QueryRowContext(ctx, "SELECT least FROM fence.settings LOCK IN SHARE MODE").Scan(&least); err != nil {
		return 0, err
	}
	if least != floor {
		return 0, prune.ErrFloorMoved
	}
	names, err := sqlrows.Texts(ctx, tx,
		fmt.Sprintf("SELECT resource FROM %s WHERE token < %d FOR UPDATE SKIP LOCKED", marksOf(names), floor))
	if err != nil || len(names) == 0 {
		return 0, err
	}
	// Set xa = -1 first, which labels the rows as placeholders instead of real marks. The trigger on fence.high_water
	// rejects the deletion of any other row.
	if _, err := tx.ExecContext(ctx, "UPDATE "+marksOf(names)+" SET xa = -1"); err != nil {
		return 0, err
	}
	return sqlrows.Affected(tx.ExecContext(ctx, "DELETE fence.high_water FROM "+marksOf(names)))
}

// marksOf returns a join that looks up each mark by its key. With IN, the server also locks neighbouring marks.
func marksOf(names []string) string {
	rows := make([]string, len(names))
	for i, name := range names {
		rows[i] = fmt.Sprintf("SELECT X'%x' AS name", name)
	}
	return "(" + strings.Join(rows, " UNION ALL ") + ") AS batch " +
		"STRAIGHT_JOIN fence.high_water FORCE INDEX (PRIMARY) ON resource = batch.name"
}

func (tx pruneTx) Enter(ctx context.Context, t fence.Token) error {
	return fencemysql.Enter(ctx, tx.Tx, t)
}
