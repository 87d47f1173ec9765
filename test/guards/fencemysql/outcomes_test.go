package fencemysql_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// shutDownAtCommit commits, and then returns the error of a server that is shutting down.
type shutDownAtCommit struct{ *sql.Tx }

func (tx shutDownAtCommit) Commit() error {
	return errors.Join(tx.Tx.Commit(), &mysql.MySQLError{Number: 1053, SQLState: [5]byte([]byte("08S01"))})
}

func TestOutcomesAroundTheCommit(t *testing.T) {
	db = guarded(t)
	number += 10
	ctx := with(t, "invoices/C-7", number, "")
	begin := func(ctx context.Context) (shutDownAtCommit, error) {
		tx, err := db.BeginTx(ctx, nil)
		return shutDownAtCommit{tx}, err
	}
	err := fencemysql.InTxOf(ctx, begin, func(shutDownAtCommit) error { return nil })
	if !errors.Is(err, lease.ErrOutcomeUnknown) {
		t.Errorf("InTxOf with a shutdown during the commit returned %v, want an unknown outcome", err)
	}

	// This account has few privileges, and its server has never had a cooperative guard.
	for _, last := range []error{nil, errors.New("the job failed")} {
		err := fencemysql.InTx(ctx, db, nil, func(tx *sql.Tx) error {
			_, err := tx.Exec("COMMIT")
			return errors.Join(err, last)
		})
		if !errors.Is(err, last) || errors.Is(err, lease.ErrOutcomeUnknown) != (last != nil) {
			t.Errorf("InTx returned %v for %v after a COMMIT, want the same, and an unknown outcome if it failed", err, last)
		}
	}
}

func TestBlockCanEndWithACommitAfterAnIgnoredDuplicate(t *testing.T) {
	db = guarded(t)
	number += 10
	for _, last := range []string{"ANALYZE TABLE free", "COMMIT"} {
		err := fencemysql.InTx(with(t, "invoices/C-7", number, ""), db, nil, func(tx *sql.Tx) error {
			if _, err := tx.Exec("INSERT INTO invoices VALUES ('C-7', 1)"); err == nil {
				t.Error("the duplicate was accepted")
			}
			_, err := tx.Exec(last)
			return err
		})
		if err != nil {
			t.Errorf("InTx that ends with %s returned %v, want nil", last, err)
		}
	}
}

func TestIgnoredDeadlockIsNoSuccess(t *testing.T) {
	db = guarded(t)
	number += 10
	const update = "UPDATE free SET amount = amount + 1 WHERE id = ?"
	rival, err := db.Begin()
	testkit.Must(t, err)
	defer rival.Rollback()
	for range 50 { // the server rolls back the transaction with fewer changes
		_, err = rival.Exec(update, "B-1042")
		testkit.Must(t, err)
	}
	err = fencemysql.InTx(with(t, "invoices/C-7", number, ""), db, nil, func(tx *sql.Tx) error {
		_, err := tx.Exec(update, "C-7")
		testkit.Must(t, err)
		won := make(chan error)
		go func() {
			_, err := rival.Exec(update, "C-7")
			won <- err
		}()
		_, _ = tx.Exec(update, "B-1042")
		testkit.Must(t, <-won)
		return nil
	})
	if !errors.Is(err, lease.ErrOutcomeUnknown) {
		t.Errorf("InTx returned %v, want an unknown outcome", err)
	}
}

func TestFailureWithOpenRowsKeepsItsError(t *testing.T) {
	db = guarded(t)
	number += 10
	failure := errors.New("the job failed")
	err := fencemysql.InTx(with(t, "invoices/C-7", number, ""), db, nil, func(tx *sql.Tx) error {
		_, err := tx.Query("SELECT id FROM free")
		testkit.Must(t, err)
		return failure
	})
	if err != failure {
		t.Errorf("InTx returned %v, want %v", err, failure)
	}
}
