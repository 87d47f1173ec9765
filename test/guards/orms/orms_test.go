package orms

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"github.com/uptrace/bun/driver/pgdriver"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/pgtest"
)

var pg *pgtest.Server

func TestMain(m *testing.M) { pgtest.Main(m, &pg) }

const (
	invoices = `CREATE TABLE invoices (id INT PRIMARY KEY, amount INT); CREATE TABLE notes (invoice INT);
		INSERT INTO invoices VALUES (1, 100), (2, 100), (3, 100), (4, 100), (5, 100), (6, 100)`
	resource = "'invoices/' || id"
)

var must = testkit.Must

func unguardedPostgres(t *testing.T) (*sql.DB, *pgx.Conn) {
	name := pg.Database(t, "")
	admin := pg.Connect(t, "postgres", name)
	_, err := admin.Exec(t.Context(), invoices)
	must(t, err)
	return pg.Open(t, "postgres", name), admin
}

// withPgdriver opens the database of admin through bun's own driver.
func withPgdriver(t *testing.T, admin *pgx.Conn) *sql.DB {
	db := sql.OpenDB(pgdriver.NewConnector(pgdriver.WithNetwork("unix"), pgdriver.WithInsecure(true),
		pgdriver.WithAddr(admin.Config().Host+"/.s.PGSQL.5432"), pgdriver.WithUser("postgres"),
		pgdriver.WithDatabase(admin.Config().Database)))
	t.Cleanup(func() { db.Close() })
	return db
}

func holding(t *testing.T, resource string, token int64) context.Context {
	return fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: token})
}

func TestPgdriverDoesNotReportAFailedTransactionAsCommitted(t *testing.T) {
	_, admin := unguardedPostgres(t)
	_, err := postgres.Install(t.Context(), admin, postgres.InstallOptions{Table: "invoices", Resource: resource})
	must(t, err)
	ctx, db := holding(t, "invoices/1", 41), withPgdriver(t, admin)
	ignoreDuplicate := func(tx *sql.Tx) error {
		_, _ = tx.Exec("INSERT INTO invoices VALUES (1, 0)")
		return nil
	}
	for name, err := range map[string]error{
		"InTx":      fence.InTx(ctx, db, nil, ignoreDuplicate),
		"fencedBun": fencedBun(ctx, bun.NewDB(db, pgdialect.New()), func(tx bun.Tx) error { return ignoreDuplicate(tx.Tx) }),
	} {
		if refusal, _ := errors.AsType[pgdriver.Error](err); refusal.Field('C') != "25P02" {
			t.Errorf("%s returned %v, want 25P02", name, err)
		}
	}
}

func TestPgdriverReportsBusyAndEviction(t *testing.T) {
	_, admin := unguardedPostgres(t)
	db := withPgdriver(t, admin)
	for i, want := range []error{fence.ErrBusy, nil} {
		_, err := postgres.Install(t.Context(), admin, postgres.InstallOptions{
			Table: "invoices", Resource: resource, NoEvict: want != nil, LockTimeout: time.Duration(1+i*299) * time.Second / 10,
		})
		must(t, err)
		err = fence.InTx(holding(t, "invoices/1", 41), db, nil, func(tx *sql.Tx) error {
			if err := fence.Seal(holding(t, "invoices/1", 42), db); !errors.Is(err, want) {
				t.Errorf("the successor got %v, want %v", err, want)
			}
			_, err := tx.Exec("UPDATE invoices SET amount = 1 WHERE id = 1")
			return err
		})
		if evicted := want == nil; errors.Is(err, fence.ErrEvicted) != evicted || errors.Is(err, fence.ErrFenced) != evicted {
			t.Errorf("evicted %v: the holder got %v", evicted, err)
		}
	}
}

func TestPgdriverCommitsWithUnclosedRows(t *testing.T) {
	other, admin := unguardedPostgres(t)
	_, err := postgres.Install(t.Context(), admin, postgres.InstallOptions{Table: "invoices", Resource: resource})
	must(t, err)
	ctx, db := holding(t, "invoices/1", 41), withPgdriver(t, admin)
	add := func(tx *sql.Tx) error {
		_, err := tx.Query("UPDATE invoices SET amount = amount + 1 WHERE id = 1 RETURNING amount")
		return err
	}
	must(t, fence.InTx(ctx, db, nil, add))
	must(t, fence.InTx(ctx, db, nil, add)) // the connection is still usable
	var amount int
	must(t, other.QueryRow("SELECT amount FROM invoices WHERE id = 1").Scan(&amount))
	if amount != 102 {
		t.Errorf("the amount is %d, want 102", amount)
	}
}
