package fencemysql_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/cost"
)

// number keeps each test's tokens above earlier ones, because marks belong to the server.
var number int64 = 1000

func with(t *testing.T, resource string, number int64, holder string) context.Context {
	return fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: number, Holder: holder})
}

func update(tx *sql.Tx) error {
	_, err := tx.Exec("UPDATE invoices SET amount = amount + 1 WHERE id = 'C-7'")
	return err
}

// The rejection is the cause of the cancellation, and nothing is written.
func TestRejectedTokenCancelsTheHolder(t *testing.T) {
	db = guarded(t)
	number += 10
	resource := "invoices/C-7"
	if err := fencemysql.Seal(with(t, resource, number, "b"), db); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		number int64
		holder string
	}{{"late", number - 1, "a"}, {"another holder", number, "a"}} {
		ctx := with(t, resource, c.number, c.holder)
		ran := false
		err := fencemysql.InTx(ctx, db, nil, func(tx *sql.Tx) error { ran = true; return update(tx) })
		var stale *fence.StaleTokenError
		var conflict *fence.ConflictError
		switch {
		case errors.As(err, &stale):
			if stale.Resource != resource || stale.Token != c.number || stale.HighWater != number || c.name != "late" {
				t.Errorf("%s: %+v", c.name, stale)
			}
		case errors.As(err, &conflict):
			if conflict.Resource != resource || conflict.Token != number || c.name == "late" {
				t.Errorf("%s: %+v", c.name, conflict)
			}
		default:
			t.Errorf("%s: %v", c.name, err)
		}
		if !errors.Is(err, fence.ErrFenced) || ran || !errors.Is(context.Cause(ctx), fence.ErrFenced) {
			t.Errorf("%s: %v, ran %v, context %v", c.name, err, ran, ctx.Err())
		}
	}
	if got := amount(t, "C-7"); got != 100 {
		t.Errorf("the amount is %d", got)
	}
}

// Missing and invalid tokens fail before anything is sent.
func TestInvalidTokensAreRejected(t *testing.T) {
	db = guarded(t)
	if err := fencemysql.InTx(t.Context(), db, nil, update); !errors.Is(err, fence.ErrNoToken) {
		t.Error(err)
	}
	tx, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	for field, token := range map[string]fence.Token{
		"token":    {Resource: "r", Number: 1_000_000_000_000_000},
		"resource": {Resource: strings.Repeat("r", 513), Number: 1},
		"holder":   {Resource: "r", Number: 1, Holder: strings.Repeat("h", 257)},
	} {
		if err := fencemysql.Enter(t.Context(), tx, token); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("%s: %v", field, err)
		}
	}
}

// A transaction that was rolled back in a deadlock is run again.
func TestDeadlockIsRetried(t *testing.T) {
	db = guarded(t)
	number += 10
	ctx := with(t, "invoices/C-7", number, "")
	if err := fencemysql.Seal(ctx, db); err != nil {
		t.Fatal(err)
	}
	first := make(chan struct{}) // has one lock
	runs, done := 0, make(chan error, 1)
	other, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := other.Exec("UPDATE free SET amount = 1 WHERE id = 'C-7'"); err != nil {
		t.Fatal(err)
	}
	go func() {
		done <- fencemysql.InTx(ctx, db, nil, func(tx *sql.Tx) error {
			if _, err := tx.Exec("UPDATE free SET amount = 2 WHERE id = 'B-1042'"); err != nil {
				return err
			}
			runs++
			if runs == 1 {
				close(first)
			}
			_, err := tx.Exec("UPDATE free SET amount = 2 WHERE id = 'C-7'")
			return err
		})
	}()
	<-first
	// The victim is the transaction that has changed fewer rows: make it the other.
	for range 50 {
		if _, err := other.Exec("INSERT INTO free VALUES (UUID(), 1)"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := other.Exec("UPDATE free SET amount = 1 WHERE id = 'B-1042'"); err != nil {
		t.Fatal(err)
	}
	if err := other.Commit(); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil || runs != 2 {
		t.Errorf("%d runs, %v", runs, err)
	}
}

// Each waits for the previous holder's open transaction, and none loses an earlier write.
func TestWorkersOfANewHolder(t *testing.T) {
	db = guarded(t)
	number += 10
	resource := "invoices/C-7"
	last, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	defer last.Rollback()
	if err := fencemysql.Enter(t.Context(), last, fence.Token{Resource: resource, Number: number - 1}); err != nil {
		t.Fatal(err)
	}
	if err := update(last); err != nil {
		t.Fatal(err)
	}
	const workers = 8
	done := make(chan error, workers)
	for range workers {
		go func() {
			done <- fencemysql.InTx(with(t, resource, number, "b"), db, nil, update)
		}()
	}
	root := server.Open(t, "root", "")
	testkit.Until(t, "all workers to wait", func() bool {
		var name string
		var waits int
		testkit.Must(t, root.QueryRow("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").Scan(&name, &waits))
		if len(done) > 0 {
			t.Fatalf("InTx returned %v, want it to wait", <-done)
		}
		return waits >= workers
	})
	if err := last.Commit(); err != nil {
		t.Fatal(err)
	}
	for range workers {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	if got := amount(t, "C-7"); got != 101+workers {
		t.Errorf("the amount is %d", got)
	}
}

func TestTranslateWrapsOnlyTheGuardsErrors(t *testing.T) {
	if err := fencemysql.Translate(nil); err != nil {
		t.Error(err)
	}
	for _, e := range []*mysql.MySQLError{
		{Number: 1205, SQLState: [5]byte([]byte("HY000")), Message: "Lock wait timeout exceeded; try restarting transaction"},
		{Number: 30401, SQLState: [5]byte([]byte("TF001")), Message: "of somebody else's trigger"},
	} {
		if err := fencemysql.Translate(e); err != error(e) {
			t.Errorf("%v", err)
		}
	}
	for text, want := range map[string]error{"TF001": fence.ErrFenced, "TF002": fence.ErrNoToken, "TF003": fence.ErrFenced, "HY000": fence.ErrBusy} {
		cause := &mysql.MySQLError{SQLState: [5]byte([]byte(text)), Message: "fence words token=7 high_water=8 resource=a b"}
		if text == "HY000" {
			cause.Number = 1205
		}
		err := fencemysql.Translate(cause)
		if !errors.Is(err, want) || !errors.Is(err, cause) || fencemysql.Translate(err) != err {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestEnterClaimsForOneTransaction(t *testing.T) {
	db = guarded(t)
	db.SetMaxOpenConns(1)
	number += 10
	tx, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	if err := fencemysql.Enter(t.Context(), tx, fence.Token{Resource: "invoices/C-7", Number: number}); err != nil {
		t.Fatal(err)
	}
	if err := update(tx); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	_, err = db.Exec("UPDATE invoices SET amount = 0 WHERE id = 'C-7'")
	if err := fencemysql.Translate(err); !errors.Is(err, fence.ErrNoToken) {
		t.Error("the claim was used by what came after: ", err)
	}
}

// Many statements of one row each in one transaction; the figures are for one statement.
func BenchmarkCostStatements(b *testing.B) {
	const statements = 100
	db = guarded(b)
	ctx := fence.WithToken(b.Context(), fence.Token{Resource: "invoices/C-7", Number: 900_000_000_000_000})
	run := func(table string) func() error {
		return func() error {
			return fencemysql.InTx(ctx, db, nil, func(tx *sql.Tx) error {
				for range statements {
					if _, err := tx.Exec("UPDATE " + table + " SET amount = amount + 1 WHERE id = 'C-7'"); err != nil {
						return err
					}
				}
				return nil
			})
		}
	}
	cost.Compare(b, statements, run("free"), run("invoices"))
}

// Many rows in one statement; the figures are for one row.
func BenchmarkCostRows(b *testing.B) {
	const rows = 10_000
	db = guarded(b)
	ctx := fence.WithToken(b.Context(), fence.Token{Resource: "invoices/C-7", Number: 900_000_000_000_000})
	undone := errors.New("undone")
	const all = " WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 100) SELECT 'C-7', a.n * b.n FROM s a, s b"
	for _, table := range []string{"free_lines", "`lines`"} {
		err := fencemysql.InTx(ctx, db, nil, func(tx *sql.Tx) error {
			_, err := tx.Exec("INSERT INTO " + table + all)
			return err
		})
		if err != nil {
			b.Fatal(err)
		}
	}
	for _, c := range []struct{ name, sql string }{
		{"insert", "INSERT INTO TABLE" + all},
		{"update", "UPDATE TABLE SET amount = amount + 1"},
	} {
		b.Run(c.name, func(b *testing.B) {
			run := func(table string) func() error {
				return func() error {
					err := fencemysql.InTx(ctx, db, nil, func(tx *sql.Tx) error {
						if _, err := tx.Exec(strings.Replace(c.sql, "TABLE", table, 1)); err != nil {
							return err
						}
						return undone
					})
					if err == undone {
						return nil
					}
					return err
				}
			}
			cost.Compare(b, rows, run("free_lines"), run("`lines`"))
		})
	}
}
