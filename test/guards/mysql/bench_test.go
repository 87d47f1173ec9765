package mysql_test

import (
	"database/sql"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/mytest"
)

// BenchmarkCostAgainstRelease compares an uncontended transaction with one under the guard of the latest release,
// whose time it reports as "free". Commits are not synced, so that the disk does not hide the guard's cost.
func BenchmarkCostAgainstRelease(b *testing.B) {
	before, now := unguardedOn(b, mytest.Start(b)), unguardedOn(b, mytest.Start(b))
	latest := testbin.ReleasedAt(b, testbin.Releases[len(testbin.Releases)-1])
	guardtest.Fence(b, latest, nil, "install", before.target(), "--table=invoices", "--resource", before.options("invoices", "id").Resource)
	now.install(now.options("invoices", "id"))
	var token int64 = 1
	update := func(d *database, step int) func() error {
		db := d.server.Open(b, d.app, d.name)
		return func() error {
			token += int64(step)
			ctx := fence.WithToken(b.Context(), fence.Token{Resource: d.name + "/A", Number: token, Holder: "worker"})
			return fencemysql.InTx(ctx, db, nil, func(tx *sql.Tx) error {
				_, err := tx.Exec("UPDATE invoices SET amount = amount + 1 WHERE id = 'A'")
				return err
			})
		}
	}
	for step, name := range []string{"same token", "new token"} {
		b.Run(name, func(b *testing.B) { cost.Compare(b, 1, update(before, step), update(now, step)) })
	}
}

func BenchmarkCostWithoutToken(b *testing.B) {
	contract.CostWithoutToken(b, func(b testing.TB) contract.Database {
		return emptyOn(b, server).contract()
	})
}

func BenchmarkCostFencing(b *testing.B) {
	b.Run("durable", func(b *testing.B) { contract.CostOfFencing(b, emptyOn(b, server).contract()) })
	b.Run("not durable", func(b *testing.B) { contract.CostOfFencing(b, emptyOn(b, mytest.Start(b)).contract()) })
}
