package fencepgx_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencepgx"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
)

func TestHelpersNeverEndTheCallersTransaction(t *testing.T) {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 42})
	conn := server.Connect(t, "postgres", server.Database(t, ""))
	must(conn.Exec(ctx, "create table jobs (n int); create table notes (n int)"))
	must(postgres.Install(ctx, conn, postgres.InstallOptions{Table: "jobs", Resource: "'a'"}))
	pool, err := pgxpool.New(ctx, conn.Config().ConnString())
	must(nil, err)
	defer pool.Close()
	pooled, err := pool.Acquire(ctx)
	must(nil, err)
	defer pooled.Release()

	for db, conn := range map[fencepgx.DB]*pgx.Conn{conn: conn, pooled: pooled.Conn()} {
		wantSum := func(want int) {
			t.Helper()
			var sum int
			must(nil, conn.QueryRow(ctx, "select coalesce(sum(n), 0) from (table jobs union all table notes) x").Scan(&sum))
			if sum != want {
				t.Errorf("%T: sum %d, want %d", db, sum, want)
			}
		}
		insert := func(n int, last error) error {
			return fencepgx.InTx(ctx, db, pgx.TxOptions{}, func(tx pgx.Tx) error {
				must(tx.Exec(ctx, "insert into jobs values ($1)", n))
				return last
			})
		}
		outer, err := conn.Begin(ctx)
		must(nil, err)
		must(outer.Exec(ctx, "insert into notes values (1)"))
		if err := fencepgx.Seal(ctx, db); err == nil || !strings.Contains(err.Error(), "open transaction") {
			t.Errorf("seal: %v, want a refusal", err)
		}
		nested, err := outer.Begin(ctx)
		must(nil, err)
		must(nil, insert(10, nil))
		if abort := errors.New("abort"); insert(100, abort) != abort {
			t.Error("the block's error was not returned")
		}
		late := fence.WithToken(ctx, fence.Token{Resource: "a", Number: 41})
		if err := fencepgx.InTx(late, db, pgx.TxOptions{}, nil); !errors.Is(err, fence.ErrFenced) {
			t.Errorf("a stale token: %v", err)
		}
		wantSum(11)
		must(nil, nested.Rollback(ctx))
		wantSum(1)
		must(nil, outer.Rollback(ctx))
		wantSum(0)
	}
}

func TestCallerCannotCommitABlockThatFailedToRollBack(t *testing.T) {
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: "a", Number: 42})
	conn := server.Connect(t, "postgres", server.Database(t, ""))
	_, err := conn.Exec(ctx, "create table jobs (n int)")
	testkit.Must(t, err)
	_, err = postgres.Install(ctx, conn, postgres.InstallOptions{Table: "jobs", Resource: "'a'"})
	testkit.Must(t, err)
	outer, err := conn.Begin(ctx)
	testkit.Must(t, err)
	failure := errors.New("the job failed")
	var unread pgx.Rows
	err = fencepgx.InTx(ctx, conn, pgx.TxOptions{}, func(tx pgx.Tx) (err error) {
		unread, err = tx.Query(ctx, "insert into jobs values (1) returning n")
		testkit.Must(t, err)
		return failure
	})
	if err != failure {
		t.Errorf("InTx returned %v, want %v", err, failure)
	}
	unread.Close()
	if outer.Commit(ctx) == nil {
		t.Error("the caller committed the failed block's row, want an error")
	}
}
