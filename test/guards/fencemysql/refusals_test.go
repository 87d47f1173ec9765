package fencemysql_test

import (
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
)

func TestParallelTransactionsOfAnUnsealedLeaseAreToldToSeal(t *testing.T) {
	db = guarded(t)
	number += 10
	ctx := with(t, "invoices/C-7", number, "")
	err := fencemysql.InTx(ctx, db, nil, func(*sql.Tx) error { return fencemysql.InTx(ctx, db, nil, update) })
	if busy, ok := errors.AsType[*fence.BusyError](err); !ok || !busy.Own || !strings.Contains(err.Error(), "seal the lease") {
		t.Errorf("InTx beside the lease's first transaction returned %v, want the advice to seal", err)
	}
}

func TestReadOnlyTransactionIsRefusedWithTheReason(t *testing.T) {
	db = guarded(t)
	number += 10
	ctx := with(t, "invoices/C-7", number, "")
	err := fencemysql.InTx(ctx, db, &sql.TxOptions{ReadOnly: true}, func(*sql.Tx) error { return nil })
	if err == nil || !strings.Contains(err.Error(), "cannot be read-only") {
		t.Errorf("a read-only InTx returned %v, want the reason", err)
	}
}
