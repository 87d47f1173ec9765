package fencemysql_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
)

// db is a database whose invoices highwater fence install has guarded.
var db *sql.DB

func Example() {
	save := func(ctx context.Context, amount int) error {
		return fencemysql.InTx(ctx, db, nil, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE invoices SET amount = ? WHERE id = 'B-1042'", amount)
			return err
		})
	}
	// The token comes with the lease: fence.FromLease(grant.Lease).
	late := fence.WithToken(context.Background(), fence.Token{Resource: "invoices/B-1042", Number: 41, Holder: "worker-a"})
	ctx := fence.WithToken(context.Background(), fence.Token{Resource: "invoices/B-1042", Number: 42, Holder: "worker-b"})
	if err := fencemysql.Seal(ctx, db); err != nil { // before the first read
		panic(err)
	}
	if err := save(ctx, 107); err != nil {
		panic(err)
	}
	if err := save(late, 105); !errors.Is(err, fence.ErrFenced) {
		panic(fmt.Sprint("a late write was let in: ", err))
	}
}
