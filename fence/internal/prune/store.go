package prune

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/internal/lost"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

const (
	// BatchSize is the most marks in one statement.
	BatchSize = 500
	// LockTimeout is how long a prune waits for writers' locks by default. Other writers queue behind the waiting
	// prune, so it is shorter than their default lock timeout.
	LockTimeout = time.Second
)

// Timeout returns the lock timeout that p asks for.
func Timeout(p fence.Prune) (time.Duration, error) {
	timeout := cmp.Or(p.LockTimeout, LockTimeout)
	if timeout < time.Millisecond || timeout > 24*time.Hour {
		return 0, lease.BadRequest("lock-timeout", "must be from 1ms to 24h")
	}
	return timeout, nil
}

// Errors of a [Store].
var (
	ErrTooOld = hint.With(errors.New("the guard is too old to be pruned"),
		"upgrade it: run highwater fence install again")
	ErrLost       = errors.New(lost.Finding)
	ErrFloorMoved = hint.With(errors.New("another command has changed the minimum mark"), "run this one again")
)

// Store is a SQL guard.
type Store interface {
	// Inspect returns the guard's settings. It fails if the guard must not be pruned, for example with [ErrTooOld], or
	// with [ErrLost] if the guard has lost its marks.
	Inspect(ctx context.Context) (Guard, error)
	// Page returns up to limit marks whose names follow after, in byte order, without locking them. It sets Mark.Old
	// for those that were last raised over olderThan ago.
	Page(ctx context.Context, after string, olderThan time.Duration, limit int) ([]Mark, error)
	// Transact commits if do returns nil. It can call do again after a deadlock.
	Transact(ctx context.Context, do func(Tx) error) error
}

// Tx is a transaction of a [Store].
type Tx interface {
	// RaiseFloor raises the guard's minimum mark from the value from to the value to. It returns [ErrFloorMoved] if the
	// minimum mark no longer equals from. Each resource in keep that has no mark gets the old minimum mark (at least 1)
	// as its own, so that it accepts the same tokens as before.
	RaiseFloor(ctx context.Context, from, to lease.Token, keep []string) error
	// Remove locks the guard's minimum mark, and returns [ErrFloorMoved] if it differs from floor. It deletes the named
	// marks that are below floor and not in use, and returns their number.
	Remove(ctx context.Context, floor lease.Token, names []string) (int64, error)
	// Enter presents a token.
	Enter(ctx context.Context, t fence.Token) error
}

// Guard is a guard's settings.
type Guard struct {
	Least       lease.Token // the minimum mark
	AllowInsert bool        // whether some table has the exemption --allow-insert
}

// Mark is a stored mark.
type Mark struct {
	Resource string
	Token    lease.Token
	// HasHolder shows that a writer presented the token. A mark without a holder may have been set by an operator's
	// raise instead.
	HasHolder bool
	Old       bool
}

// Fields returns where to scan a row.
func (m *Mark) Fields() []any { return []any{&m.Resource, &m.Token, &m.HasHolder, &m.Old} }

// Rehearse implements [conform.Pruner].
func Rehearse(ctx context.Context, s Store, p conform.Pruning) (verdicts []error, err error) {
	guard, err := s.Inspect(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	rollBack := errors.New("roll back")
	err = s.Transact(ctx, func(tx Tx) error {
		verdicts = nil
		if err := tx.RaiseFloor(ctx, guard.Least, p.Floor, p.Keep); err != nil {
			return err
		}
		if n, err := tx.Remove(ctx, p.Floor, p.Remove); err != nil {
			return err
		} else if n != int64(len(p.Remove)) {
			return fmt.Errorf("%d of %d marks were removed", n, len(p.Remove))
		}
		for _, t := range p.Present {
			err := tx.Enter(ctx, t)
			verdicts = append(verdicts, err)
			if err != nil {
				break
			}
		}
		return rollBack
	})
	if errors.Is(err, rollBack) {
		return verdicts, nil
	}
	return nil, err
}
