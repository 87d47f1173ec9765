package sqlite_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/test/guards/internal/contract"
)

// The benchmarks compare writes to tables of the same shape.

// runner runs statements over one connection.
func (d *database) runner() func(...string) error {
	d.db.SetMaxOpenConns(1)
	return func(statements ...string) error {
		for _, s := range statements {
			if _, err := d.db.Exec(s); err != nil {
				return fmt.Errorf("%s: %w", s, err)
			}
		}
		return nil
	}
}

// One short transaction.
func BenchmarkCostTransaction(b *testing.B) {
	for _, mode := range modes {
		b.Run(mode, func(b *testing.B) {
			d := guarded(b, mode)
			run := d.runner()
			free := func() error {
				return run("begin immediate", "update plain set amount = amount + 1 where id = 'A'", "commit")
			}
			fenced := func() error {
				return run("begin immediate", claim("42", "A"), "update invoices set amount = amount + 1 where id = 'A'", "delete from fence_claim", "commit")
			}
			cost.Compare(b, 1, free, fenced)
		})
	}
}

// Many rows in one statement; the figures are for one row.
func BenchmarkCostRows(b *testing.B) {
	const rows = 10_000
	d := guarded(b, "wal")
	run := d.runner()
	if err := run("create table free (invoice text not null, n int not null, v int, primary key (invoice, n)) without rowid"); err != nil {
		b.Fatal(err)
	}
	insert := func(table string) string {
		return "insert into " + table + " with recursive g (n) as (select 100 union all select n + 1 from g where n < 10099) select 'A', n, 0 from g"
	}
	b.Run("insert", func(b *testing.B) {
		cost.Compare(b, rows, func() error { return run("begin immediate", insert("free"), "rollback") },
			func() error { return run("begin immediate", claim("42", "A"), insert("lines"), "rollback") })
	})
	if err := run("begin immediate", claim("42", "A"), insert("free"), insert("lines"), "delete from fence_claim", "commit"); err != nil {
		b.Fatal(err)
	}
	b.Run("update", func(b *testing.B) {
		cost.Compare(b, rows, func() error { return run("begin immediate", "update free set v = v + 1", "rollback") },
			func() error {
				return run("begin immediate", claim("42", "A"), "update lines set v = v + 1", "rollback")
			})
	})
}

func BenchmarkCostWithoutToken(b *testing.B) {
	contract.CostWithoutToken(b, func(b testing.TB) contract.Database {
		return empty(b, "wal").contract()
	})
}

func BenchmarkCostFencing(b *testing.B) { contract.CostOfFencing(b, empty(b, "wal").contract()) }
