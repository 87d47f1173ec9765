// Package prune removes old marks from the SQL guards.
//
// A guard applies its minimum mark, which this package calls the floor, to resources that have no mark. A prune raises
// the floor, and removes marks below it. Two rules make that safe:
//
//   - No rejected token becomes valid: a mark is removed only while the floor is above it.
//   - No live lease is locked out: the transaction that raises the floor gives a mark to each live lease with a token
//     below the new floor. The list of those leases is complete, because the floor is at most one more than the
//     cluster's last token, which is read before the leases are listed. Removal stops if someone else changes the
//     floor.
//
// Both rules assume that all writers use one cluster. To check that, a prune compares the marks with the cluster's live
// leases, and a sample of them with its history of tokens. It then removes marks in batches, except those of leased
// resources.
package prune

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

const (
	pageSize = 5000
	// attempts bounds how often a transaction is run that finds the guard busy.
	attempts = 5
)

// Run prunes a guard. After an error, what it has done so far is consistent, and it can be run again.
func Run(ctx context.Context, s Store, p fence.Prune) (fence.Pruned, error) {
	if p.Cluster == nil {
		return fence.Pruned{}, lease.BadRequest("cluster", "is required")
	}
	if p.OlderThan < 0 {
		return fence.Pruned{}, lease.BadRequest("older-than", "must not be negative")
	}
	if p.Progress == nil {
		p.Progress = func(fence.Pruned) {}
	}
	r := &run{Prune: p, store: s}
	err := r.plan(ctx)
	if err == nil && !p.DryRun && r.result.Prunable > 0 {
		err = r.apply(ctx)
	}
	if errors.Is(err, fence.ErrBusy) {
		err = hint.With(err, "set --lock-timeout above the duration of your longest transaction; "+
			"highwater fence status TARGET lists those that are open")
	} else if ctx.Err() != nil {
		err = hint.With(err, "the guard is consistent; run the command again to continue")
	}
	return r.result, err
}

type run struct {
	fence.Prune
	store  Store
	guard  Guard
	live   leases
	keep   []string // the leased resources that need a mark, or the new minimum mark would reject their tokens
	result fence.Pruned
}

func (r *run) plan(ctx context.Context) (err error) {
	if r.guard, err = r.store.Inspect(ctx); err != nil {
		return err
	}
	if r.guard.AllowInsert && !r.ReopenInserts {
		return hint.With(errors.New("a table has --allow-insert, so pruned resources would take inserts without a token"),
			"add --reopen-inserts to accept that; updates and deletes still need a token")
	}
	if r.result.Least, err = r.chooseFloor(ctx); err != nil {
		return err
	}
	if r.live, err = r.listLeases(ctx); err != nil {
		return err
	}
	if err := r.eachBatch(ctx, func(names []string) error {
		r.result.Prunable += int64(len(names))
		return nil
	}); err != nil {
		return err
	}
	if r.result.Prunable == 0 {
		r.result.Least = r.guard.Least
	}
	for resource, token := range r.live.byName {
		if token < r.result.Least {
			r.keep = append(r.keep, resource)
		}
	}
	slices.Sort(r.keep) // lock marks in the same order as writers, to avoid deadlocks
	r.result.Live = len(r.keep)
	return nil
}

// chooseFloor returns the new minimum mark, below which marks are pruned. It is at most the cluster's last token + 1.
// It is also at most the guard's highest mark, so that this mark survives: a guard that loses its settings uses the
// highest mark in place of the lost minimum mark.
func (r *run) chooseFloor(ctx context.Context) (lease.Token, error) {
	live, err := r.listLeases(ctx)
	if err != nil {
		return 0, err
	}
	found := evidence{least: r.guard.Least, live: live}
	var old lease.Token
	err = r.eachPage(ctx, func(page []Mark) error {
		for _, m := range page {
			found.add(m)
			if m.Old {
				old = max(old, m.Token)
			}
		}
		r.result.Marks += int64(len(page))
		r.Progress(r.result)
		return nil
	})
	if err == nil {
		err = found.check(ctx, r.Prune)
	}
	return max(r.guard.Least, min(old+1, found.highest.Token)), err
}

func (r *run) apply(ctx context.Context) error {
	floor := r.result.Least
	if floor > r.guard.Least {
		err := r.transact(ctx, func(tx Tx) error { return tx.RaiseFloor(ctx, r.guard.Least, floor, r.keep) })
		if err != nil {
			return fmt.Errorf("no mark was removed, because raising the minimum mark failed: %w", err)
		}
	}
	err := r.eachBatch(ctx, func(names []string) error {
		var removed int64
		err := r.transact(ctx, func(tx Tx) (err error) {
			removed, err = tx.Remove(ctx, floor, names)
			return err
		})
		if err == nil {
			r.result.Removed += removed
			r.Progress(r.result)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("stopped after removing %d of %d marks: %w", r.result.Removed, r.result.Prunable, err)
	}
	return nil
}

// transact runs do in a transaction, and retries while the guard is busy. It rests after each attempt for as long as
// the attempt took, which leaves writers half of the time.
func (r *run) transact(ctx context.Context, do func(Tx) error) error {
	for n := 1; ; n++ {
		began := time.Now()
		err := r.store.Transact(ctx, do)
		select {
		case <-ctx.Done():
			if err != nil { // return the context's error, because each driver reports a cancellation differently
				return ctx.Err()
			}
		case <-time.After(time.Since(began)):
		}
		if n == attempts || !errors.Is(err, fence.ErrBusy) {
			return err
		}
	}
}

// eachPage calls do with each page of the guard's marks. It omits the marks of the conformance check's scratch
// resources, whose tokens can come from a temporary cluster.
func (r *run) eachPage(ctx context.Context, do func([]Mark) error) error {
	for after := ""; ; {
		page, err := r.store.Page(ctx, after, r.OlderThan, pageSize)
		if err != nil || len(page) == 0 {
			return err
		}
		after = page[len(page)-1].Resource
		err = do(slices.DeleteFunc(page, func(m Mark) bool { return conform.IsProbe(m.Resource) }))
		if err != nil || len(page) < pageSize {
			return err
		}
	}
}

// eachBatch calls do with the names of the marks that can be removed.
func (r *run) eachBatch(ctx context.Context, do func([]string) error) error {
	return r.eachPage(ctx, func(page []Mark) error {
		var names []string
		for _, m := range page {
			if m.Old && m.Token < r.result.Least && r.live.byName[m.Resource] == 0 && !r.live.tokens[m.Token] {
				names = append(names, m.Resource)
			}
		}
		for batch := range slices.Chunk(names, BatchSize) {
			if err := do(batch); err != nil {
				return err
			}
		}
		return nil
	})
}
