package main

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/fence/sqlite"
)

const (
	schema = `CREATE TABLE invoices (id text PRIMARY KEY, amount int);
		INSERT INTO invoices VALUES ('B-1042', 100)`
	resource = "'invoices/' || id" // the lease that protects a row
)

// fencedTx runs write in a transaction, with the fencing tokens that ctx carries.
type fencedTx func(ctx context.Context, write func(*sql.Tx) error) error

// database has a guarded invoices table.
type database struct {
	*sql.DB
	inTx   fencedTx
	close  func() error
	evicts bool // a newer token can end an older token's transaction
}

func openDatabase(ctx context.Context, url, dir string) (*database, error) {
	switch url = strings.TrimSpace(url); {
	case url == "":
		return openSQLite(ctx, filepath.Join(dir, "billing.db"))
	case strings.HasPrefix(url, "postgres://"), strings.HasPrefix(url, "postgresql://"):
		return openPostgres(ctx, url)
	}
	return nil, errors.New("--database must be a postgres:// URL")
}

func openSQLite(ctx context.Context, file string) (*database, error) {
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		return nil, err
	}
	db, err := sqlite.Open(file)
	if err != nil {
		return nil, err
	}
	if _, err = db.ExecContext(ctx, schema); err == nil {
		_, err = sqlite.Install(ctx, db, sqlite.InstallOptions{Table: "invoices", Resource: resource})
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	inTx := func(ctx context.Context, write func(*sql.Tx) error) error { return fencesqlite.InTx(ctx, db, write) }
	return &database{DB: db, inTx: inTx, close: db.Close}, nil
}

// openPostgres creates the invoices table and installs the guard. It refuses a database that already has such a table
// or a guard, because closing the result removes both.
func openPostgres(ctx context.Context, url string) (_ *database, err error) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	ctx = context.WithoutCancel(ctx) // an interrupt must not leave half an installation
	defer func() {
		if err != nil {
			conn.Close(ctx)
		}
	}()
	var used bool
	const inUse = "SELECT to_regclass('invoices') IS NOT NULL OR to_regnamespace('fence') IS NOT NULL"
	if err := conn.QueryRow(ctx, inUse).Scan(&used); err != nil {
		return nil, err
	}
	if used {
		return nil, errors.New("--database must not already have an invoices table or a guard")
	}
	if _, err := conn.Exec(ctx, schema); err != nil {
		return nil, err
	}
	drop := func() error {
		_, err := conn.Exec(ctx, "DROP TABLE invoices")
		return err
	}
	options := postgres.InstallOptions{Table: "invoices", Resource: resource}
	if _, err := postgres.Install(ctx, conn, options); err != nil {
		return nil, errors.Join(err, drop())
	}
	db := stdlib.OpenDB(*conn.Config())
	return &database{
		DB:     db,
		evicts: true,
		inTx:   func(ctx context.Context, write func(*sql.Tx) error) error { return fence.InTx(ctx, db, nil, write) },
		close: func() error {
			return errors.Join(db.Close(), postgres.Uninstall(ctx, conn, "invoices", true), drop(), conn.Close(ctx))
		},
	}, nil
}
