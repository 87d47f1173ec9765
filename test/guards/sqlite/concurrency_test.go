package sqlite_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
)

// transaction is an open transaction that has claimed invoice A.
type transaction struct {
	t  *testing.T
	tx *sql.Tx
}

func (d *database) open(t *testing.T, token, do string) transaction {
	t.Helper()
	tx, err := d.db.Begin()
	testkit.Must(t, err)
	t.Cleanup(func() { tx.Rollback() })
	if _, err := tx.Exec(claim(token, "A") + do); err != nil {
		t.Fatal(err)
	}
	return transaction{t, tx}
}

func (x transaction) commit() {
	x.t.Helper()
	if _, err := x.tx.Exec("delete from fence_claim"); err != nil {
		x.t.Fatal(err)
	}
	testkit.Must(x.t, x.tx.Commit())
}

// set writes invoice A with a token, from another connection.
func set(token string) string {
	return begin + claim(token, "A") + "update invoices set amount = " + token + " where id = 'A'" + end
}

// Its mark counts only if it commits.
func TestOpenWriterExcludesOthers(t *testing.T) {
	crossed(t, func(t *testing.T, d *database, run func(string) error) {
		const write = "update invoices set amount = 1 where id = 'A'"
		const busy = "pragma busy_timeout = 1; "
		for _, c := range []struct {
			name, first string
			raised      bool // first has raised the mark before
			commit      bool
			late        string // the error that 41 then gets
		}{
			{"41 is open", "41", false, true, ""},
			{"41 is open with an equal token", "41", true, true, ""},
			{"42 is open", "42", false, true, "TF001"},
			{"42 is open and rolls back", "42", false, false, ""},
		} {
			d.ok("drop trigger fence_delete_high_water; delete from fence_high_water")
			d.install(guards[0])
			if c.raised {
				d.ok(begin + claim("41", "A") + end)
			}
			reader, err := d.db.Conn(t.Context())
			testkit.Must(t, err)
			x := d.open(t, c.first, write)
			d.unchanged(func() {
				for _, token := range []string{"41", "42", "43"} {
					err := d.try(busy + set(token))
					if !errors.Is(fencesqlite.Translate(err), fence.ErrBusy) {
						t.Errorf("%s: %s came in: %v", c.name, token, err)
					}
				}
			})
			// A waiting writer continues when the first has finished.
			waits := make(chan error, 1)
			go func() { waits <- run(set("43")) }()
			if !c.commit {
				x.tx.Rollback()
			} else {
				x.commit()
			}
			if err := <-waits; err != nil {
				t.Errorf("%s: 43 waited: %v", c.name, err)
			}
			reader.Close()
			wantText(t, c.name, run(set("42")), "TF001")
			d.wantMark("invoices/A", "43")
			d.want("select amount from invoices where id = 'A'", "43")
		}
	})
}

func TestRolledBackTokenAndOldSnapshotAdmitNoLateWrite(t *testing.T) {
	for _, mode := range modes {
		t.Run(mode, func(t *testing.T) {
			d := guarded(t, mode)
			x := d.open(t, "42", "update invoices set amount = 42 where id = 'A'")
			x.tx.Rollback()
			d.ok(set("41"))
			d.wantMark("invoices/A", "41")
			if mode != "wal" {
				return // there is no older snapshot: a reader keeps writers from committing
			}
			db, err := sqlite.Open(d.file)
			testkit.Must(t, err)
			defer db.Close()
			db.SetMaxOpenConns(1)
			if _, err := db.Exec("begin deferred; select * from invoices"); err != nil {
				t.Fatal(err)
			}
			d.ok(begin + claim("42", "A") + end)
			_, err = db.Exec(claim("41", "A"))
			wantText(t, "41 on an old snapshot", err, "database is locked")
			if _, err := db.Exec("rollback"); err != nil {
				t.Fatal(err)
			}
			_, err = db.Exec(set("41"))
			wantText(t, "41 again", err, "TF001")
		})
	}
}

// Two tokens write concurrently through both libraries.
func TestOlderTokenNeverWritesAfterNewer(t *testing.T) {
	crossed(t, func(t *testing.T, d *database, run func(string) error) {
		d.ok("create table log (n integer primary key, token int)")
		write := func(token string) error {
			return run(begin + claim(token, "A") + "update invoices set amount = amount + 1 where id = 'A'; insert into log (token) values (" + token + ")" + end)
		}
		var all sync.WaitGroup
		for _, token := range []string{"41", "42", "42"} {
			all.Go(func() {
				for range 5 {
					if err := write(token); err != nil && !(token == "41" && strings.Contains(err.Error(), "TF001")) {
						t.Errorf("%s: %v", token, err)
					}
				}
			})
		}
		all.Wait()
		d.want("select count(*) from log where token = 41 and n > (select min(n) from log where token = 42)", "0")
		d.want("select count(*) from log where token = 42", "10")
		d.want("select amount = (select count(*) from log) from invoices where id = 'A'", "1")
	})
}

// as returns a context with a token for invoice A.
func as(t testing.TB, token int64) context.Context {
	return fence.WithToken(t.Context(), fence.Token{Resource: "invoices/A", Number: token, Holder: fmt.Sprint("holder of ", token)})
}

func TestInTxReportsRejectionsAndCancelsTheHolder(t *testing.T) {
	for _, mode := range modes {
		t.Run(mode, func(t *testing.T) {
			d := guarded(t, mode)
			amount := func(n int) func(*sql.Tx) error {
				return func(tx *sql.Tx) error {
					_, err := tx.Exec("update invoices set amount = ? where id = 'A'", n)
					return err
				}
			}
			ctx := as(t, 42)
			for range 2 {
				testkit.Must(t, fencesqlite.InTx(ctx, d.db, amount(42)))
			}
			d.unchanged(func() {
				never := func(*sql.Tx) error { t.Error("called with a token that was refused"); return nil }
				late := as(t, 41)
				err := fencesqlite.InTx(late, d.db, never)
				var stale *fence.StaleTokenError
				if !errors.As(err, &stale) || err.Error() != "fence stale token=41 high_water=42 resource=invoices/A" || stale.Cause == nil || context.Cause(late) != err {
					t.Errorf("late: %v, context %v", err, context.Cause(late))
				}
				other := fence.WithToken(t.Context(), fence.Token{Resource: "invoices/A", Number: 42, Holder: "x"})
				err = fencesqlite.InTx(other, d.db, never)
				if err == nil || err.Error() != "fence conflict token=42 resource=invoices/A: used by another holder" || context.Cause(other) != err {
					t.Errorf("other: %v, context %v", err, context.Cause(other))
				}
				if err := fencesqlite.Seal(t.Context(), d.db); !errors.Is(err, fence.ErrNoToken) {
					t.Errorf("without a token: %v", err)
				}
				err = fencesqlite.InTx(ctx, d.db, func(tx *sql.Tx) error {
					_, err := tx.Exec("update invoices set amount = 9 where id = 'B'")
					return err
				})
				if !errors.Is(err, fence.ErrNoToken) || ctx.Err() != nil {
					t.Errorf("another resource: %v, context %v", err, ctx.Err())
				}
				for field, bad := range map[string]fence.Token{
					"resource": {Resource: "a//b", Number: 42}, "token": {Resource: "invoices/A", Number: 1e15},
					"holder": {Resource: "invoices/A", Number: 42, Holder: "a\nb"},
				} {
					err := fencesqlite.Seal(fence.WithToken(t.Context(), bad), d.db)
					wantText(t, field, err, field+":")
				}
				mine := errors.New("mine")
				if err := fencesqlite.InTx(as(t, 43), d.db, func(*sql.Tx) error { return mine }); !errors.Is(err, mine) {
					t.Errorf("own error: %v", err)
				}
			})

			// A writer that does not finish in time causes a busy error, and the token stays valid.
			db, err := sqlite.Open(d.file)
			testkit.Must(t, err)
			defer db.Close()
			db.SetMaxOpenConns(1)
			db.Exec("pragma busy_timeout = 1")
			x := d.open(t, "42", "")
			err = fencesqlite.Seal(as(t, 43), db)
			if busy, ok := errors.AsType[*fence.BusyError](err); !ok || busy.Resource != "invoices/A" {
				t.Errorf("beside an open one: %v", err)
			}
			x.commit()
			// The same holds for a deferred transaction, which ends with its context.
			plain, err := sql.Open("sqlite", "file:"+d.file+"?_pragma=foreign_keys(1)&_pragma=recursive_triggers(1)")
			testkit.Must(t, err)
			defer plain.Close()
			ended, cancel := context.WithCancel(as(t, 43))
			err = fencesqlite.InTx(ended, plain, func(tx *sql.Tx) error { cancel(); return amount(43)(tx) })
			if !errors.Is(err, context.Canceled) && !errors.Is(err, sql.ErrTxDone) { // database/sql says either
				t.Errorf("ended: %v", err)
			}
			d.wantMark("invoices/A", "42 holder of 42")
			if err := fencesqlite.InTx(as(t, 43), plain, amount(43)); err != nil {
				t.Error(err)
			}
			d.want("select amount from invoices where id = 'A'", "43")

			// The error also reports the minimum mark.
			if _, err := sqlite.Raise(t.Context(), d.db, "", 50); err != nil {
				t.Fatal(err)
			}
			err = fencesqlite.Seal(fence.WithToken(t.Context(), fence.Token{Resource: "new", Number: 49}), d.db)
			wantText(t, "least", err, "fence stale token=49 high_water=50 resource=new")
		})
	}
}

func TestClaimsAreIndependent(t *testing.T) {
	d := guarded(t, "wal")
	var tokens []fence.Token
	for i := range 200 {
		tokens = append(tokens, fence.Token{Resource: fmt.Sprintf("invoices/N%d", i), Number: int64(i + 1)})
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := fencesqlite.InTx(fence.WithToken(ctx, tokens...), d.db, func(tx *sql.Tx) error {
		_, err := tx.Exec("insert into lines with recursive g (n) as (select 0 union all select n + 1 from g where n < 199) select 'N' || n, 1, n from g")
		return err
	})
	testkit.Must(t, err)
	d.want("select count(*) || ' ' || max(token) from fence_high_water", "200 200")
	d.want("select count(*) from lines", "202")
}
