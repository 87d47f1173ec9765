package orms

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"entgo.io/ent/dialect"
	"github.com/jackc/pgx/v5"
	"github.com/jmoiron/sqlx"
	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/mysqldialect"
	"github.com/uptrace/bun/dialect/pgdialect"
	"github.com/uptrace/bun/driver/pgdriver"
	gormmysql "gorm.io/driver/mysql"
	gormpostgres "gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/internal/mytest"
	"github.com/highwater/highwater/fence/internal/pgtest"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/fence/postgres"
)

var pg *pgtest.Server

func TestMain(m *testing.M) { pgtest.Main(m, &pg) }

const (
	invoices = "CREATE TABLE invoices (id INT PRIMARY KEY, amount INT); INSERT INTO invoices VALUES (1, 100), (2, 100)"
	resource = "'invoices/' || id"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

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

// recipe adds 7 to invoice 1 in a fenced block, and then returns the error of last from the block.
type recipe func(ctx context.Context, last error) error

// check runs each recipe with a current token, a stale one and another resource's, and in a block that rolls back.
func check(t *testing.T, db *sql.DB, recipes map[string]recipe) {
	token, want := int64(0), 100
	for name, add := range recipes {
		token, want = token+10, want+7
		t.Run(name, func(t *testing.T) {
			must(t, add(holding(t, "invoices/1", token), nil))
			abort, stale := errors.New("abort"), holding(t, "invoices/1", token-1)
			for err, want := range map[error]error{
				add(holding(t, "invoices/1", token), abort): abort,
				add(holding(t, "invoices/2", token), nil):   fence.ErrNoToken,
				add(stale, nil): fence.ErrFenced,
			} {
				if !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			}
			var amount int
			must(t, db.QueryRow("SELECT amount FROM invoices WHERE id = 1").Scan(&amount))
			if amount != want || !errors.Is(context.Cause(stale), fence.ErrFenced) {
				t.Errorf("amount %d, want %d; the stale holder's context: %v", amount, want, context.Cause(stale))
			}
		})
	}
}

type inTx func(context.Context, *sql.DB, *sql.TxOptions, func(*sql.Tx) error) error

func via[DB any](run inTx, pool *sql.DB, db DB, add func(context.Context, DB, *sql.Tx) error) recipe {
	return func(ctx context.Context, last error) error {
		return run(ctx, pool, nil, func(tx *sql.Tx) error { return errors.Join(add(ctx, db, tx), last) })
	}
}

func openGORM(t *testing.T, dialector gorm.Dialector, prepare bool) *gorm.DB {
	db, err := gorm.Open(dialector, &gorm.Config{Logger: logger.Discard, PrepareStmt: prepare})
	must(t, err)
	t.Cleanup(func() { // the recipe must leave the shared handle on its pool
		must(t, db.First(new(Invoice), 1).Error)
	})
	return db
}

func TestRecipesOnPostgreSQL(t *testing.T) {
	db, admin := unguardedPostgres(t)
	_, err := postgres.Install(t.Context(), admin, postgres.InstallOptions{Table: "invoices", Resource: resource})
	must(t, err)
	dialector, own := gormpostgres.New(gormpostgres.Config{Conn: db}), withPgdriver(t, admin)
	check(t, db, map[string]recipe{
		"GORM":           via(fence.InTx, db, openGORM(t, dialector, false), addWithGORM),
		"GORM, prepared": via(fence.InTx, db, openGORM(t, dialector, true), addWithGORM),
		"bun, pgx":       via(fence.InTx, db, bun.NewDB(db, pgdialect.New()), addWithBun),
		"bun, pgdriver":  via(fence.InTx, own, bun.NewDB(own, pgdialect.New()), addWithBun),
		"ent":            via(fence.InTx, db, dialect.Postgres, addWithEnt),
		"sqlx": func(ctx context.Context, last error) error {
			return inSqlxTx(ctx, sqlx.NewDb(db, "pgx"),
				func(tx *sqlx.Tx) error { return errors.Join(addWithSqlx(ctx, tx), last) })
		},
	})
}

func TestRecipesOnMySQL(t *testing.T) {
	server := mytest.Start(t)
	db := server.Open(t, "root", server.Database(t))
	_, err := db.Exec(invoices)
	must(t, err)
	_, err = mysql.Install(t.Context(), db, mysql.InstallOptions{Table: "invoices", Resource: resource})
	must(t, err)
	check(t, db, map[string]recipe{
		"GORM": via(fencemysql.InTx, db, openGORM(t, gormmysql.New(gormmysql.Config{Conn: db}), false), addWithGORM),
		"bun":  via(fencemysql.InTx, db, bun.NewDB(db, mysqldialect.New()), addWithBun),
		"ent":  via(fencemysql.InTx, db, dialect.MySQL, addWithEnt),
		"sqlx": via(fencemysql.InTx, db, sqlx.NewDb(db, "mysql"), func(ctx context.Context, db *sqlx.DB, tx *sql.Tx) error {
			return addWithSqlx(ctx, sqlxOn(db, tx))
		}),
	})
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

func TestPageShowsTheTestedRecipes(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/guards/go-orms.md")
	must(t, err)
	source, err := os.ReadFile("recipes_test.go")
	must(t, err)
	recipes := regexp.MustCompile("(?s)```go\n((?:func|type|// joined) .*?)```").FindAllSubmatch(page, -1)
	if len(recipes) != 5 {
		t.Errorf("found %d recipes", len(recipes))
	}
	for _, r := range recipes {
		if !strings.Contains(string(source), string(r[1])) {
			t.Errorf("not in recipes_test.go:\n%s", r[1])
		}
	}
}
