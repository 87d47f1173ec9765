//go:build integration || slow

package fencemysql_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/fence/fencemysql"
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
