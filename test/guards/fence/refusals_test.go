package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

func TestParallelTransactionsOfAnUnsealedLeaseAreToldToSeal(t *testing.T) {
	open(t, 20*time.Millisecond)
	nothing := func(*sql.Tx) error { return nil }
	beside := func(outer, inner context.Context) (err error) {
		t.Helper()
		if err := fence.InTx(outer, db, nil, func(*sql.Tx) error {
			err = fence.InTx(inner, db, nil, nothing)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		return err
	}
	for _, number := range []int64{41, 42} { // without a mark, and above one
		ctx := fence.WithToken(t.Context(), token(number))
		err := beside(ctx, ctx)
		if busy, ok := errors.AsType[*fence.BusyError](err); !ok || !busy.Own ||
			strings.Contains(err.Error(), "older") || !strings.Contains(err.Error(), "seal the lease") {
			t.Errorf("InTx beside the lease's first transaction returned %v, want the advice to seal", err)
		}
		if err := beside(ctx, ctx); err != nil {
			t.Errorf("InTx beside a transaction of a committed token returned %v, want success", err)
		}
	}
	err := beside(fence.WithToken(t.Context(), token(42)), fence.WithToken(t.Context(), token(43)))
	if busy, ok := errors.AsType[*fence.BusyError](err); !ok || busy.Own {
		t.Errorf("InTx beside an older token's transaction returned %v, want a BusyError without Own", err)
	}
}

func TestReadOnlyTransactionIsRefusedWithTheReason(t *testing.T) {
	open(t, 0)
	ctx := fence.WithToken(t.Context(), token(41))
	for _, state := range []string{"unsealed", "sealed"} {
		err := fence.InTx(ctx, db, &sql.TxOptions{ReadOnly: true}, func(*sql.Tx) error { return nil })
		if err == nil || !strings.Contains(err.Error(), "cannot be read-only") {
			t.Errorf("%s: a read-only InTx returned %v, want the reason", state, err)
		}
		if err := fence.Seal(ctx, db); err != nil {
			t.Fatal(err)
		}
	}
}

func TestUnsentCommitIsNoUnknownOutcome(t *testing.T) {
	open(t, 0)
	ctx := fence.WithToken(t.Context(), token(41))
	err := fence.InTx(ctx, db, nil, func(tx *sql.Tx) error {
		if err := set(ctx, 41)(tx); err != nil {
			t.Fatal(err)
		}
		if _, err := tx.ExecContext(ctx, "select pg_terminate_backend(pg_backend_pid())"); err == nil {
			t.Fatal("the session survived pg_terminate_backend")
		}
		return nil
	})
	if n := amount(t, "B-1042"); err == nil || errors.Is(err, lease.ErrOutcomeUnknown) || n != 0 {
		t.Errorf("InTx on a closed connection returned %v with amount %d, want a definite failure and 0", err, n)
	}
}

func TestSessionThatEndsDuringTheCommitHasAnUnknownOutcome(t *testing.T) {
	open(t, 0)
	ctx := fence.WithToken(t.Context(), token(41))
	err := fence.InTx(ctx, db, nil, func(tx *sql.Tx) error {
		// The commit runs the query of a cursor with hold.
		_, err := tx.ExecContext(ctx, "declare c cursor with hold for select pg_terminate_backend(pg_backend_pid())")
		return err
	})
	if !errors.Is(err, lease.ErrOutcomeUnknown) {
		t.Errorf("InTx whose commit was cut off returned %v, want an unknown outcome", err)
	}
}
