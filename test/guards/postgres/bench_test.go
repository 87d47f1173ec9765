package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/contract"
)

// The benchmarks compare writes to tables of the same shape, with what PostgreSQL's
// own defaults make durable.

const twin = `
	create table free (id text primary key, amount int, customer text references customers, note text);
	create table free_lines (invoice text not null, n int, v int, primary key (invoice, n));
	grant all on free, free_lines to app;
	insert into free select * from invoices`

// One short transaction: a client that sends its statements one by one, and one
// that sends them together.
func BenchmarkCostTransaction(b *testing.B) {
	for _, c := range []struct{ name, commit string }{{"durable", "on"}, {"not durable", "off"}} {
		b.Run(c.name, func(b *testing.B) {
			d := guarded(b)
			d.exec(twin)
			app := d.app()
			app.ok("set synchronous_commit = " + c.commit)
			run := func(statements ...string) func() error {
				return func() error {
					for _, sql := range statements {
						if err := app.try(sql); err != nil {
							return err
						}
					}
					return nil
				}
			}
			const free = "update free set amount = amount + 1 where id = 'A'"
			const guarded = "update invoices set amount = amount + 1 where id = 'A'"
			b.Run("one by one", func(b *testing.B) {
				cost.Compare(b, 1, run("begin", free, "commit"), run("begin", enter(42), guarded, "commit"))
			})
			b.Run("together", func(b *testing.B) {
				cost.Compare(b, 1, run("begin; "+free+"; commit"), run("begin; "+enter(42)+guarded+"; commit"))
			})
		})
	}
}

// Many rows in one statement; the figures are for one row.
func BenchmarkCostRows(b *testing.B) {
	const rows = 10_000
	d := guarded(b)
	d.exec(twin)
	app := d.app()
	insert := func(table string) string {
		return "insert into " + table + " select 'A', g + 100, 0 from generate_series(1, 10000) g; "
	}
	b.Run("insert", func(b *testing.B) {
		cost.Compare(b, rows, func() error { return app.try("begin; " + insert("free_lines") + "rollback") },
			func() error { return app.try("begin; " + enter(42) + insert("lines") + "rollback") })
	})
	app.ok("begin; " + enter(42) + insert("lines") + insert("free_lines") + "commit")
	b.Run("update", func(b *testing.B) {
		cost.Compare(b, rows, func() error { return app.try("begin; update free_lines set v = v + 1; rollback") },
			func() error { return app.try("begin; " + enter(42) + "update lines set v = v + 1; rollback") })
	})
}

// Writes that need no token, against the same writes to an unguarded copy of the shop.
func BenchmarkCostExempt(b *testing.B) {
	sessions := [2]*session{}
	for i := range sessions {
		d := newDatabase(b, "")
		d.exec(shop + "; create index on invoices (customer_id)")
		sessions[i] = d.app()
	}
	sessions[1].d.install(b, shared("invoices", "status", "amount"))
	const one = "update invoices set note = now() where id = 1"
	compare(b, sessions, "update one row", 1, one)
	compare(b, sessions, "update one row without fsync", 1, "set local synchronous_commit = off; "+one)
	compare(b, sessions, "update 1000 rows", 1000, "update invoices set note = now()")
	compare(b, sessions, "insert one row", 1, "insert into invoices (amount) values (1)")
	compare(b, sessions, "insert 1000 rows", 1000, "insert into invoices (amount) select generate_series(1, 1000)")
}

// Uncontended guarded writes, against the same writes under the guard of the latest release. They do not wait for
// fsync unless they raise a mark, so that the disk does not hide the guard's cost.
func BenchmarkCostAgainstRelease(b *testing.B) {
	sessions := [2]*session{}
	latest := testbin.ReleasedAt(b, testbin.Releases[len(testbin.Releases)-1])
	for i, binary := range []string{latest, testbin.Current(b)} {
		d := unguarded(b)
		d.exec(`create table entries as select 'A' as id, n, 0 as amount from generate_series(1, 1000) n;
			alter table entries add primary key (n); create sequence tokens start 100; grant all on entries, tokens to app`)
		fenceCommand(b, binary, "install", target(b, "postgres", d.name), "--table=entries", "--resource='invoices/' || id")
		sessions[i] = d.app()
		sessions[i].ok("set synchronous_commit = off")
	}
	const update = "update entries set amount = amount + 1"
	compare(b, sessions, "update one row", 1, enter(42)+update+" where n = 1")
	compare(b, sessions, "update 1000 rows", 1000, enter(42)+update)
	compare(b, sessions, "new token", 1, "select fence.enter('invoices/A', nextval('tokens')); "+update+" where n = 1")
	compare(b, sessions, "new resource", 1, `select fence.enter('invoices/' || nextval('tokens'), 42);
		insert into entries values (currval('tokens'), -currval('tokens'))`)
	compare(b, sessions, "claim 200 resources", 200, crowd("r", 42))
}

// compare reports the time of sql in the second session as a multiple of that in the first.
func compare(b *testing.B, s [2]*session, name string, rows int, sql string) {
	b.Run(name, func(b *testing.B) {
		cost.Compare(b, rows, func() error { return s[0].try(sql) }, func() error { return s[1].try(sql) })
	})
}

func BenchmarkCostWithoutToken(b *testing.B) {
	contract.CostWithoutToken(b, func(b testing.TB) contract.Database {
		d := newDatabase(b, "")
		d.exec("alter default privileges in schema public grant all on tables to app")
		return d.contract("postgres")
	})
}

func BenchmarkCostFencing(b *testing.B) {
	for _, c := range []struct{ name, commit string }{{"durable", "on"}, {"not durable", "off"}} {
		b.Run(c.name, func(b *testing.B) {
			d := newDatabase(b, "")
			d.exec("alter default privileges in schema public grant all on tables to app")
			d.exec("alter database " + d.name + " set synchronous_commit = " + c.commit)
			contract.CostOfFencing(b, d.contract("postgres"))
		})
	}
}
