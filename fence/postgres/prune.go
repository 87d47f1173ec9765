package postgres

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/prune"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Prune removes old marks while writers continue. It requires membership in the role that owns the guard, and evicts
// nobody. After an error, the guard is consistent and Prune can be called again.
func Prune(ctx context.Context, conn *pgx.Conn, p fence.Prune) (fence.Pruned, error) {
	timeout, err := prune.Timeout(p)
	if err != nil {
		return fence.Pruned{}, err
	}
	return prune.Run(ctx, pruner{conn, timeout}, p)
}

// RehearsePruning implements [conform.Pruner].
func (p *Prober) RehearsePruning(ctx context.Context, pruning conform.Pruning) ([]error, error) {
	conn, err := p.connection(ctx)
	if err != nil {
		return nil, err
	}
	return prune.Rehearse(ctx, pruner{conn, prune.LockTimeout}, pruning)
}

type pruner struct {
	conn        *pgx.Conn
	lockTimeout time.Duration
}

func (p pruner) Inspect(ctx context.Context) (g prune.Guard, err error) {
	if err := CheckWritable(ctx, p.conn); err != nil {
		return g, err
	}
	var have int
	var lost, subscribes bool
	err = read(ctx, p.conn, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, `
			select version, s.least, `+script("lost")+`,
			       exists (select from fence.protected p where to_jsonb(p) @> '{"allow_insert": true}'),
			       exists (select from pg_subscription_rel where srrelid = 'fence.high_water'::regclass)
			from fence.settings s`).Scan(&have, &g.Least, &lost, &g.AllowInsert, &subscribes)
	})
	switch {
	case err != nil:
	case have < 6:
		err = prune.ErrTooOld
	case have > version:
		err = hint.With(errors.New("the guard is newer than this program"), "upgrade highwater")
	case lost:
		err = prune.ErrLost
	case subscribes:
		// Refuse to prune a subscriber of logical replication. After a mark was removed here, replication would skip
		// the publisher's later updates of that mark.
		err = hint.With(errors.New("the marks come from a subscription"), "prune the publisher")
	}
	return g, err
}

func (p pruner) Page(ctx context.Context, after string, age time.Duration, limit int) (page []prune.Mark, err error) {
	err = read(ctx, p.conn, func(tx pgx.Tx) error {
		page, err = collect[prune.Mark](ctx, tx, `
			select resource, token, holder is not null, raised_at <= now() - make_interval(secs => $2)
			from fence.high_water where resource > $1 order by resource limit $3`, after, age.Seconds(), limit)
		return err
	})
	return page, err
}

func (p pruner) Transact(ctx context.Context, do func(prune.Tx) error) error {
	return transact(ctx, p.conn, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, builtinSearchPath+"; set local fence.pruning = 'on'; set local "+lockTimeout(p.lockTimeout))
		if err != nil {
			return err
		}
		return do(pruneTx{tx})
	})
}

type pruneTx struct{ pgx.Tx }

func (tx pruneTx) lockFloor(ctx context.Context, want lease.Token) error {
	found, err := tx.Exec(ctx, "select from fence.settings s where s.least = $1 for share", int64(want))
	if err == nil && found.RowsAffected() == 0 {
		return prune.ErrFloorMoved
	}
	return err
}

func (tx pruneTx) RaiseFloor(ctx context.Context, from, to lease.Token, keep []string) error {
	keep, err := tx.representable(ctx, keep)
	if err != nil {
		return err
	}
	// This lock waits for open transactions that are creating a resource's first mark, and keeps new ones out.
	if _, err := tx.Exec(ctx, "lock table fence.settings in exclusive mode"); err != nil {
		return err
	}
	if err := tx.lockFloor(ctx, from); err != nil {
		return err
	}
	// Insert the marks of the live leases before raising the minimum mark, for the sake of logical replication. A
	// subscriber raises each inserted mark to its current minimum mark, so the other order would lock those leases out
	// there.
	_, err = tx.Exec(ctx, `
		insert into fence.high_water (resource, token) select name, $2 from unnest($1::text[]) name
		where octet_length(name) <= 512
		  and not exists (select from fence.high_water where resource = name collate "C")`, keep, int64(max(from, 1)))
	if err == nil {
		_, err = tx.Exec(ctx, "update fence.settings set least = $1", int64(to))
	}
	return err
}

// representable returns the resource names that the database's encoding can represent. The other names need no mark,
// because no token for them can be presented in this database. For the same reason, RaiseFloor skips a name that is too
// long in that encoding.
func (tx pruneTx) representable(ctx context.Context, names []string) (kept []string, err error) {
	if len(names) == 0 {
		return nil, nil
	}
	err = pgx.BeginFunc(ctx, tx, func(savepoint pgx.Tx) error {
		_, err := savepoint.Exec(ctx, "select cardinality($1::text[])", names)
		return err
	})
	const untranslatableCharacter = "22P05"
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != untranslatableCharacter {
		return names, err
	}
	if len(names) == 1 {
		return nil, nil
	}
	for half := range slices.Chunk(names, (len(names)+1)/2) {
		if half, err = tx.representable(ctx, half); err != nil {
			return nil, err
		}
		kept = append(kept, half...)
	}
	return kept, nil
}

func (tx pruneTx) Remove(ctx context.Context, floor lease.Token, names []string) (int64, error) {
	if err := tx.lockFloor(ctx, floor); err != nil {
		return 0, err
	}
	removed, err := tx.Exec(ctx, `delete from fence.high_water where resource = any (array(
		select resource from fence.high_water where resource = any ($1::text[]) and token < $2 for update skip locked))`,
		names, int64(floor))
	return removed.RowsAffected(), err
}

func (tx pruneTx) Enter(ctx context.Context, t fence.Token) error {
	_, err := tx.Exec(ctx, "select fence.enter($1, $2, $3)", t.Resource, t.Number, t.Holder)
	return fence.Translate(err)
}
