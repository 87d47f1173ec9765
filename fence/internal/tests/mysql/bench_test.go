package mysql_test

import (
	"context"
	"database/sql"
	"errors"
	"os/exec"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/internal/cost"
	"github.com/highwater/highwater/internal/testbin"
)

// BenchmarkEvictionOverhead compares an uncontended transaction with one through the last guard that could not
// evict, whose time it reports as "free". Commits are not synced, which makes the difference largest.
func BenchmarkEvictionOverhead(b *testing.B) {
	before, now := unguardedOn(b, server.Another(b)), unguardedOn(b, server.Another(b))
	out, err := exec.Command(testbin.ReleasedAt(b, "3592315"), "fence", "install", before.target(),
		"--table=invoices", "--resource", before.options("invoices", "id").Resource).CombinedOutput()
	if err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	now.install(now.options("invoices", "id"))
	var token int64 = 1
	update := func(tx *sql.Tx) error {
		_, err := tx.Exec("UPDATE invoices SET amount = amount + 1 WHERE id = 'A'")
		return err
	}
	// With fence.enter, this is what that release's fencemysql.InTx sends.
	plainSQL := func(d *database, procedure string, step int64) func() error {
		db := d.server.Open(b, d.app, d.name)
		return func() error {
			token += step
			tx, err := db.Begin()
			if err != nil {
				return err
			}
			_, entered := tx.Exec("CALL fence."+procedure+"(?, ?, ?)", d.name+"/A", token, "worker")
			updated := update(tx)
			_, left := tx.Exec("CALL fence.leave()")
			return errors.Join(entered, updated, left, tx.Commit())
		}
	}
	db := now.server.Open(b, now.app, now.name)
	for step, name := range []string{"same token", "new token"} {
		step := int64(step)
		b.Run("SQL, "+name, func(b *testing.B) {
			cost.Compare(b, 1, plainSQL(before, "enter", step), plainSQL(now, "take_over", step))
		})
		b.Run("InTx, "+name, func(b *testing.B) {
			cost.Compare(b, 1, plainSQL(before, "enter", step), func() error {
				token += step
				ctx := fence.WithToken(context.Background(), fence.Token{Resource: now.name + "/A", Number: token,
					Holder: "worker"})
				return fencemysql.InTx(ctx, db, nil, update)
			})
		})
	}
}
