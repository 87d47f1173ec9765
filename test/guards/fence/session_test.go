package fence_test

import (
	"database/sql"
	"errors"
	"io"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

func TestEvictedHolderIsFenced(t *testing.T) {
	for _, committing := range []bool{false, true} {
		open(t, 0)
		older, newer := fence.WithToken(t.Context(), token(41)), fence.WithToken(t.Context(), token(42))
		err := fence.InTx(older, db, nil, func(tx *sql.Tx) error {
			if err := errors.Join(set(older, 41)(tx), fence.InTx(newer, db, nil, set(newer, 42))); err != nil {
				t.Fatal(err)
			}
			if committing {
				return nil
			}
			return set(older, 41)(tx)
		})
		var evicted *fence.EvictedError
		sent := committing && !pgconn.SafeToRetry(err) // a Unix socket refuses the write once the session has exited
		if !errors.As(err, &evicted) || evicted.Resource != "invoices/B-1042" || !errors.Is(err, fence.ErrFenced) ||
			errors.Is(err, lease.ErrOutcomeUnknown) != sent || older.Err() == nil {
			t.Errorf("committing %v: %v, context %v", committing, err, older.Err())
		}
		if n := amount(t, "B-1042"); n != 42 {
			t.Errorf("amount %d", n)
		}
	}
}

func TestErrorOfAnotherConnectionIsNoEviction(t *testing.T) {
	open(t, 0)
	ctx := fence.WithToken(t.Context(), token(41))
	if err := fence.InTx(ctx, db, nil, func(*sql.Tx) error { return io.EOF }); err != io.EOF {
		t.Error(err)
	}
}
