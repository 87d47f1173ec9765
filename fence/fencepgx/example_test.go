package fencepgx_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencepgx"
)

// db is a *pgxpool.Pool or a *pgx.Conn.
var db fencepgx.DB

func Example() {
	ctx := fence.WithToken(context.Background(), fence.Token{Resource: "invoices/B-1042", Number: 42, Holder: "worker-7"})
	if err := fencepgx.Seal(ctx, db); err != nil {
		fmt.Println(err)
		return
	}
	err := fencepgx.InTx(ctx, db, pgx.TxOptions{IsoLevel: pgx.Serializable}, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, "update invoices set amount = amount + 5 where id = 'B-1042'")
		return err
	})
	if errors.Is(err, fence.ErrFenced) {
		fmt.Println("another holder has taken over")
	}
}
