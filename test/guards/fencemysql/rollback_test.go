package fencemysql_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/internal/testkit"
)

// An account that has used up its quota can send no statement, not even ROLLBACK, but keeps its session.
func TestRefusedRollbackIsNotCommittedLater(t *testing.T) {
	var name string
	testkit.Must(t, guarded(t).QueryRow("SELECT DATABASE()").Scan(&name))
	admin := server.Open(t, "root", name)
	mustExec(t, admin, "CREATE USER limited_"+name+"@localhost WITH MAX_QUERIES_PER_HOUR 50; "+
		"GRANT INSERT, EXECUTE ON *.* TO limited_"+name+"@localhost")
	pool := server.Open(t, "limited_"+name, name)
	pool.SetMaxOpenConns(1)
	number += 10
	failure := errors.New("the job failed")
	exhaust := func(tx *sql.Tx) error {
		mustExec(t, tx, insertLine)
		var err error
		for range 50 {
			_, err = tx.Exec("DO 0")
		}
		wantServerError(t, err, 1226)
		return failure
	}
	for _, cancels := range []bool{false, true} {
		ctx, cancel := context.WithCancel(with(t, "invoices/C-7", number, ""))
		defer cancel()
		err := fencemysql.InTx(ctx, pool, nil, func(tx *sql.Tx) error {
			err := exhaust(tx)
			if cancels {
				cancel()
				testkit.Until(t, "the connection is released", func() bool { return pool.Stats().InUse == 0 })
			}
			return err
		})
		mustExec(t, admin, "FLUSH USER_RESOURCES")
		mustExec(t, pool, "BEGIN; COMMIT")
		if saved := savedLines(t, admin); err != failure || saved != 0 {
			t.Errorf("cancelled %v: InTx returned %v, and %d writes were saved, want %v and none", cancels, err, saved, failure)
		}
	}
	begin := func(ctx context.Context) (*sql.Tx, error) { return pool.BeginTx(ctx, nil) }
	err := fencemysql.InTxOf(with(t, "invoices/C-7", number, ""), begin, exhaust)
	if !errors.Is(err, failure) || !strings.Contains(err.Error(), "must close") {
		t.Errorf("InTxOf returned %v, want %v with advice to close the connection", err, failure)
	}
}

func TestFunctionThatEndsItsTransactionCanUseAFullPool(t *testing.T) {
	pool := guarded(t)
	pool.SetMaxOpenConns(1)
	number += 10
	failure := errors.New("the job failed")
	for i, end := range []func(*sql.Tx) error{(*sql.Tx).Rollback, (*sql.Tx).Commit} {
		err := fencemysql.InTx(with(t, "invoices/C-7", number, ""), pool, nil, func(tx *sql.Tx) error {
			testkit.Must(t, end(tx))
			testkit.Until(t, "the connection is released", func() bool { return pool.Stats().InUse == 0 })
			mustExec(t, pool, insertLine)
			return failure
		})
		if saved := savedLines(t, pool); !errors.Is(err, failure) || saved != i+1 {
			t.Errorf("InTx returned %v, and %d writes were saved, want %v and %d", err, saved, failure, i+1)
		}
	}
}
