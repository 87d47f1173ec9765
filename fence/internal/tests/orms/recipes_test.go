// Package orms tests the recipes of docs/guards/go-orms.md, and the printed script in migration tools. It is a module
// of its own, so that these libraries are no dependencies of Highwater.
package orms

import (
	"context"
	"database/sql"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"gorm.io/gorm"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/tests/orms/testdata/ent"
)

// Invoice is the model for GORM, sqlx and bun.
type Invoice struct {
	ID     int `bun:",pk"`
	Amount int
}

func gormOn(ctx context.Context, db *gorm.DB, tx *sql.Tx) *gorm.DB {
	db = db.Session(&gorm.Session{Context: ctx, NewDB: true, SkipDefaultTransaction: true})
	db.Statement.ConnPool = tx
	return db
}

func addWithGORM(ctx context.Context, db *gorm.DB, tx *sql.Tx) error {
	fenced := gormOn(ctx, db, tx)
	var invoice Invoice
	if err := fenced.First(&invoice, 1).Error; err != nil {
		return err
	}
	return fenced.Model(&invoice).Update("amount", invoice.Amount+7).Error
}

func addWithBun(ctx context.Context, db *bun.DB, tx *sql.Tx) error {
	invoice := Invoice{ID: 1}
	if err := db.NewSelect().Conn(tx).Model(&invoice).WherePK().Scan(ctx); err != nil {
		return err
	}
	invoice.Amount += 7
	_, err := db.NewUpdate().Conn(tx).Model(&invoice).WherePK().Exec(ctx)
	return err
}

// joined makes ent's own transactions part of the fenced one.
type joined struct{ *entsql.Driver }

func (d joined) Tx(context.Context) (dialect.Tx, error) { return dialect.NopTx(d), nil }

func entOn(name string, tx *sql.Tx) *ent.Client {
	return ent.NewClient(ent.Driver(joined{entsql.NewDriver(name, entsql.Conn{ExecQuerier: tx})}))
}

func addWithEnt(ctx context.Context, name string, tx *sql.Tx) error {
	fenced := entOn(name, tx)
	invoice, err := fenced.Invoice.Get(ctx, 1)
	if err != nil {
		return err
	}
	return invoice.Update().SetAmount(invoice.Amount + 7).Exec(ctx)
}

type sqlxTx struct{ *sqlx.Tx }

func (tx sqlxTx) Commit(context.Context) error   { return tx.Tx.Commit() }
func (tx sqlxTx) Rollback(context.Context) error { return tx.Tx.Rollback() }
func (tx sqlxTx) Exec(ctx context.Context, query string, args ...any) error {
	_, err := tx.ExecContext(ctx, query, args...)
	return err
}

func inSqlxTx(ctx context.Context, db *sqlx.DB, fn func(*sqlx.Tx) error) error {
	begin := func(ctx context.Context) (sqlxTx, error) {
		tx, err := db.BeginTxx(ctx, nil)
		return sqlxTx{tx}, err
	}
	return fence.Run(ctx, begin, func(tx sqlxTx) error { return fn(tx.Tx) })
}

func sqlxOn(db *sqlx.DB, tx *sql.Tx) *sqlx.Tx { return &sqlx.Tx{Tx: tx, Mapper: db.Mapper} }

func addWithSqlx(ctx context.Context, tx *sqlx.Tx) error {
	var invoice Invoice
	if err := tx.GetContext(ctx, &invoice, tx.Rebind("SELECT * FROM invoices WHERE id = ?"), 1); err != nil {
		return err
	}
	invoice.Amount += 7
	_, err := tx.NamedExecContext(ctx, "UPDATE invoices SET amount = :amount WHERE id = :id", invoice)
	return err
}
