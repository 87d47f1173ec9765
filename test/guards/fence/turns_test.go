package fence_test

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencepgx"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/guards/internal/turns"
)

// earlySnapshot widens the instant between a transaction's snapshot and its claim, so that a predecessor fits in.
type earlySnapshot struct{}

type blockKey struct{}

func (earlySnapshot) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return ctx
}

func (earlySnapshot) TraceQueryEnd(ctx context.Context, conn *pgx.Conn, end pgx.TraceQueryEndData) {
	if first, _ := ctx.Value(blockKey{}).(*bool); first != nil && *first && end.CommandTag.String() == "BEGIN" {
		*first = false
		conn.PgConn().Exec(ctx, "select 1").ReadAll()
		turns.Began(ctx)
	}
}

type pgxSession struct{ tx pgx.Tx }

func (s pgxSession) Exec(query string) error {
	_, err := s.tx.Exec(context.Background(), query)
	return err
}

func (s pgxSession) Int(query string) (n int64, err error) {
	err = s.tx.QueryRow(context.Background(), query).Scan(&n)
	return n, err
}

// helpers returns fence.InTx and fencepgx.InTx for a database whose default isolation level is level.
func helpers(t *testing.T, database, level string) (viaSQL, viaPgx turns.Helper) {
	config, err := pgxpool.ParseConfig(server.URL(t, "postgres", database))
	if err != nil {
		t.Fatal(err)
	}
	config.ConnConfig.Tracer = earlySnapshot{}
	config.ConnConfig.RuntimeParams["default_transaction_isolation"] = level
	pool, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	db := stdlib.OpenDB(*config.ConnConfig)
	t.Cleanup(func() { db.Close(); pool.Close() })
	viaSQL = turns.Helper{
		InTx: func(ctx context.Context, block func(turns.Session) error) error {
			return fence.InTx(context.WithValue(ctx, blockKey{}, new(true)), db, nil,
				func(tx *sql.Tx) error { return block(turns.SQL{On: tx}) })
		},
		Guard: fence.Guard(db), Outside: turns.SQL{On: db},
		Waiting: func() bool {
			n, err := turns.SQL{On: db}.Int("select count(*) from pg_locks where not granted")
			return n > 0 || err != nil
		},
	}
	viaPgx = viaSQL
	viaPgx.Guard = fencepgx.Guard(pool)
	viaPgx.InTx = func(ctx context.Context, block func(turns.Session) error) error {
		return fencepgx.InTx(context.WithValue(ctx, blockKey{}, new(true)), pool, pgx.TxOptions{},
			func(tx pgx.Tx) error { return block(pgxSession{tx}) })
	}
	return viaSQL, viaPgx
}

// counters returns a database with the table of counters, not yet guarded.
func counters(t *testing.T) (string, *pgx.Conn) {
	name := server.Database(t, "")
	admin := server.Connect(t, "postgres", name)
	if _, err := admin.Exec(t.Context(), turns.Table); err != nil {
		t.Fatal(err)
	}
	return name, admin
}

func TestNoUpdateIsLost(t *testing.T) {
	name, admin := counters(t)
	o := postgres.InstallOptions{Table: "totals", Resource: turns.Resource, NoEvict: true, LockTimeout: time.Minute}
	if _, err := postgres.Install(t.Context(), admin, o); err != nil {
		t.Fatal(err)
	}
	for _, level := range []string{"read committed", "repeatable read", "serializable"} {
		viaSQL, viaPgx := helpers(t, name, level)
		t.Run(level+", sql", func(t *testing.T) { turns.Check(t, viaSQL) })
		t.Run(level+", pgx", func(t *testing.T) { turns.Check(t, viaPgx) })
		if level != "serializable" {
			t.Run(level+", unsealed", func(t *testing.T) { turns.CheckLoses(t, turns.Unsealed(viaSQL), turns.AfterRead) })
		}
	}
}

// The guard of v0.3.0 noticed an outdated snapshot only after a wait.
func TestStoredGuardOfAReleaseLosesAnUpdateBeforeTheClaim(t *testing.T) {
	name, admin := counters(t)
	_, err := admin.Exec(t.Context(), string(testbin.StoredFile(t, "postgres-totals", "05ffddf", func(binary string) []byte {
		return []byte(guardtest.Fence(t, binary, nil, "install", "postgres:///db", "--print", "--table=totals",
			"--resource", turns.Resource, "--no-evict", "--lock-timeout=1m"))
	})))
	testkit.Must(t, err)
	viaSQL, _ := helpers(t, name, "repeatable read")
	turns.CheckLoses(t, viaSQL, turns.BeforeClaim)
}
