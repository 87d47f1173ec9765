package orms

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"testing"
	"time"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	mysqldriver "github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/mysqldialect"
	"github.com/uptrace/bun/dialect/pgdialect"
	gormmysql "gorm.io/driver/mysql"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/guards/orms/testdata/ent"
	"github.com/highwater/highwater/test/internal/mytest"
)

// Invoice is the model for GORM, sqlx and bun.
type Invoice struct {
	ID     int `bun:",pk"`
	Amount int
}

// recipe is a function of the manual.
type recipe[DB, Tx any] func(context.Context, DB, func(Tx) error) error

func TestRecipesOnPostgreSQL(t *testing.T) {
	db, admin := unguardedPostgres(t)
	_, err := postgres.Install(t.Context(), admin,
		postgres.InstallOptions{Table: "invoices", Resource: resource, LockTimeout: time.Minute})
	must(t, err)
	open := func() *sql.DB { return pg.Open(t, "postgres", admin.Config().Database) }
	dialector := func() gorm.Dialector { return gormpostgres.New(gormpostgres.Config{Conn: open()}) }
	runScenarios(t, db, fence.Seal, map[string]orm{
		"GORM":           withGORM(t, fencedGORM, dialector(), false),
		"GORM, prepared": withGORM(t, fencedGORM, dialector(), true),
		"bun, pgx":       withBun(fencedBun, bun.NewDB(open(), pgdialect.New())),
		"bun, pgdriver":  withBun(fencedBun, bun.NewDB(withPgdriver(t, admin), pgdialect.New())),
		"ent":            withEnt(fencedEnt, dialect.Postgres, open()),
		"sqlx":           withSqlx(fencedSqlx, sqlx.NewDb(open(), "pgx")),
	})
}

func TestRecipesOnMySQL(t *testing.T) {
	server := mytest.Start(t)
	name := server.Database(t)
	open := func() *sql.DB { return server.Open(t, "root", name) }
	db := open()
	_, err := db.Exec(invoices)
	must(t, err)
	_, err = mysql.Install(t.Context(), db,
		mysql.InstallOptions{Table: "invoices", Resource: resource, LockTimeout: time.Minute})
	must(t, err)
	runScenarios(t, db, fencemysql.Seal, map[string]orm{
		"GORM":           withGORM(t, mysqlGORM, gormmysql.New(gormmysql.Config{Conn: open()}), false),
		"GORM, prepared": withGORM(t, mysqlGORM, gormmysql.New(gormmysql.Config{Conn: open()}), true),
		"bun":            withBun(mysqlBun, bun.NewDB(open(), mysqldialect.New())),
		"ent":            withEnt(mysqlEnt, dialect.MySQL, open()),
		"sqlx":           withSqlx(mysqlSqlx, sqlx.NewDb(open(), "mysql")),
	})
}

func blockOf[DB, Tx any](fenced recipe[DB, Tx], db DB, add func(context.Context, Tx, int) error) block {
	return func(ctx context.Context, id int, body func(add func() error) error) error {
		return fenced(ctx, db, func(tx Tx) error { return body(func() error { return add(ctx, tx, id) }) })
	}
}

func withGORM(t *testing.T, fenced recipe[*gorm.DB, *gorm.DB], dialector gorm.Dialector, prepare bool) orm {
	db, err := gorm.Open(dialector, &gorm.Config{Logger: logger.Discard, PrepareStmt: prepare})
	must(t, err)
	pool, err := db.DB()
	must(t, err)
	add := func(_ context.Context, tx *gorm.DB, id int) error {
		return tx.Model(&Invoice{ID: id}).Update("amount", gorm.Expr("amount + 1")).Error
	}
	return orm{pool, blockOf(fenced, db, add), func(t *testing.T, ctx context.Context, id int) {
		wantError(t, fenced(ctx, db, func(tx *gorm.DB) error { return tx.Commit().Error }), lease.ErrOutcomeUnknown)
		timed := db.Session(&gorm.Session{})
		timed.DefaultTransactionTimeout = 200 * time.Millisecond
		err := fenced(ctx, timed, func(tx *gorm.DB) error {
			for {
				if err := add(ctx, tx, id); err != nil {
					return err
				}
			}
		})
		if err == nil || errors.Is(err, lease.ErrOutcomeUnknown) {
			t.Errorf("a transaction that timed out returned %v, want a rollback", err)
		}
		// The handle's scope excludes the row.
		must(t, fenced(ctx, db.Where("amount < 0"), func(tx *gorm.DB) error { return add(ctx, tx, id) }))
		must(t, fenced(ctx, db, func(tx *gorm.DB) error {
			wantError(t, tx.Transaction(func(tx *gorm.DB) error {
				must(t, add(ctx, tx, id))
				return errAbort
			}), errAbort)
			wantError(t, fenced(ctx, tx, nil), gorm.ErrInvalidTransaction)
			return nil
		}))
	}}
}

func withBun(fenced recipe[*bun.DB, bun.Tx], db *bun.DB) orm {
	add := func(ctx context.Context, tx bun.Tx, id int) error {
		_, err := tx.NewUpdate().Model(&Invoice{ID: id}).Set("amount = amount + 1").WherePK().Exec(ctx)
		return err
	}
	return orm{db.DB, blockOf(fenced, db, add), func(t *testing.T, ctx context.Context, id int) {
		wantError(t, fenced(ctx, db, bun.Tx.Commit), lease.ErrOutcomeUnknown)
		must(t, fenced(ctx, db, func(tx bun.Tx) error {
			nested, err := tx.BeginTx(ctx, nil)
			must(t, err)
			must(t, add(ctx, nested, id))
			return nested.Rollback()
		}))
	}}
}

func withSqlx(fenced recipe[*sqlx.DB, *sqlx.Tx], db *sqlx.DB) orm {
	add := func(ctx context.Context, tx *sqlx.Tx, id int) error {
		_, err := tx.NamedExecContext(ctx, "UPDATE invoices SET amount = amount + :amount WHERE id = :id", Invoice{id, 1})
		return err
	}
	return orm{db.DB, blockOf(fenced, db, add), func(t *testing.T, ctx context.Context, id int) {
		wantError(t, fenced(ctx, db, func(tx *sqlx.Tx) error { return errors.Join(add(ctx, tx, id), tx.Rollback()) }),
			sql.ErrTxDone)
		wantError(t, fenced(ctx, db, (*sqlx.Tx).Commit), lease.ErrOutcomeUnknown)
	}}
}

func withEnt(fenced recipe[*ent.Client, *ent.Tx], name string, pool *sql.DB) orm {
	client := ent.NewClient(ent.Driver(entsql.OpenDB(name, pool)))
	add := func(ctx context.Context, tx *ent.Tx, id int) error {
		return tx.Invoice.UpdateOneID(id).AddAmount(1).Exec(ctx)
	}
	return orm{pool, blockOf(fenced, client, add), func(t *testing.T, ctx context.Context, id int) {
		wantError(t, fenced(ctx, client, func(tx *ent.Tx) error {
			_, err := tx.Client().Tx(ctx)
			wantError(t, err, ent.ErrTxStarted)
			return errors.Join(add(ctx, tx, id), tx.Rollback())
		}), sql.ErrTxDone)

		wantError(t, fenced(ctx, client, (*ent.Tx).Commit), lease.ErrOutcomeUnknown)

		checkFailingHooks(t, ctx, fenced, client, id)

		client.Use(func(ent.Mutator) ent.Mutator {
			return ent.MutateFunc(func(context.Context, ent.Mutation) (ent.Value, error) { return nil, errAbort })
		})
		var hooks []string
		for _, last := range []error{nil, errAbort} {
			wantError(t, fenced(ctx, client, func(tx *ent.Tx) error {
				tx.OnCommit(func(next ent.Committer) ent.Committer { hooks = append(hooks, "commit"); return next })
				tx.OnRollback(func(next ent.Rollbacker) ent.Rollbacker { hooks = append(hooks, "rollback"); return next })
				wantError(t, add(ctx, tx, id), errAbort)
				return last
			}), last)
		}
		if !slices.Equal(hooks, []string{"commit", "rollback"}) {
			t.Errorf("hooks %v ran, want one commit and one rollback", hooks)
		}
	}}
}

// checkFailingHooks leaves the invoice as it was.
func checkFailingHooks(t *testing.T, ctx context.Context, fenced recipe[*ent.Client, *ent.Tx], client *ent.Client, id int) {
	deadlock := errors.Join(errAbort, &pgconn.PgError{Code: "40P01"}, &mysqldriver.MySQLError{Number: 1213})
	before := client.Invoice.GetX(ctx, id).Amount
	for _, c := range []struct {
		name    string
		hook    func(commit func() error) error
		saved   int
		unknown bool
	}{
		{"vetoes", func(func() error) error { return errAbort }, 0, false},
		{"fails after the commit", func(commit func() error) error { return errors.Join(commit(), errAbort) }, 1, true},
		{"deadlocks after the commit", func(commit func() error) error { return errors.Join(commit(), deadlock) }, 1, true},
	} {
		err := fenced(ctx, client, func(tx *ent.Tx) error {
			tx.OnCommit(func(next ent.Committer) ent.Committer {
				return ent.CommitFunc(func(ctx context.Context, tx *ent.Tx) error {
					return c.hook(func() error { return next.Commit(ctx, tx) })
				})
			})
			return tx.Invoice.UpdateOneID(id).AddAmount(1).Exec(ctx)
		})
		saved := client.Invoice.GetX(ctx, id).Amount - before
		if saved != c.saved || !errors.Is(err, errAbort) || errors.Is(err, lease.ErrOutcomeUnknown) != c.unknown {
			t.Errorf("a block whose hook %s saved %d writes and returned %v, want %d, the hook's error, and an unknown outcome: %v",
				c.name, saved, err, c.saved, c.unknown)
		}
		must(t, fenced(ctx, client, func(tx *ent.Tx) error { return tx.Invoice.UpdateOneID(id).SetAmount(before).Exec(ctx) }))
	}

	// The hook makes the commit fail, and hides that.
	wantError(t, fenced(ctx, client, func(tx *ent.Tx) error {
		tx.OnCommit(func(next ent.Committer) ent.Committer {
			return ent.CommitFunc(func(ctx context.Context, tx *ent.Tx) error {
				must(t, tx.Rollback())
				wantError(t, next.Commit(ctx, tx), sql.ErrTxDone)
				return nil
			})
		})
		return nil
	}), sql.ErrTxDone)
}
