package fence_test

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

func TestErrorInsideTheGuardIsRecognizedInAnyLanguage(t *testing.T) {
	for where, want := range map[string]bool{
		"PL/pgSQL-Funktion fence.enter(text,bigint,text) Zeile 3 bei PERFORM": true,
		"PL/pgSQL関数fence.enter(text,bigint,text)の3行目 - PERFORM":               true,
		"PL/pgSQL-Funktion geofence.enter(text) Zeile 3 bei PERFORM":          false,
	} {
		if err := fence.Translate(&driverError{Code: "55P03", Where: where}); errors.Is(err, fence.ErrBusy) != want {
			t.Errorf("Translate of a lock timeout in %q returned %v, want ErrBusy: %v", where, err, want)
		}
	}
}

func TestCheckAddsWhyTheContextEnded(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(lease.ErrLeaseLost)
	for err, want := range map[error]bool{context.Canceled: true, sql.ErrTxDone: true, io.EOF: false, nil: false} {
		if got := fence.Check(ctx, err); !errors.Is(got, err) || errors.Is(got, lease.ErrLeaseLost) != want {
			t.Errorf("%v: got %v", err, got)
		}
	}
}
