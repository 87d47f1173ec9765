package mysql_test

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/highwater/highwater/client/clienttest"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/internal/prunetest"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit/mytest"
)

func (d *database) prunable() prunetest.Guard {
	db := d.server.Open(d.t, d.app, d.name)
	levels := []sql.IsolationLevel{
		sql.LevelRepeatableRead, sql.LevelReadCommitted, sql.LevelSerializable, sql.LevelReadUncommitted,
	}
	return prunetest.Guard{
		NewCluster: clienttest.New, Target: d.target(),
		Prune: func(ctx context.Context, p fence.Prune) (fence.Pruned, error) { return mysql.Prune(ctx, d.root, p) },
		InTx: func(ctx context.Context, n int, inside func()) error {
			options := &sql.TxOptions{Isolation: levels[n%len(levels)]}
			return fencemysql.InTx(ctx, db, options, func(*sql.Tx) error { inside(); return nil })
		},
		State: func() string {
			return d.text("SELECT CONCAT((SELECT COUNT(*) FROM fence.high_water), ' ', least) FROM fence.settings")
		},
		AllowInsert: func() {
			o := d.options("invoices", "id")
			o.AllowInsert = true
			d.install(o)
		},
	}
}

func TestPruneKeepsRejectionsAndLiveLeases(t *testing.T) {
	t.Parallel()
	d := guardedOn(t, mytest.Start(t))
	prunetest.Run(t, d.prunable())
	d.wantLevel(fence.LevelEnforced)
}

func TestPruneOfSeveralDatabasesMustNameTheServer(t *testing.T) {
	t.Parallel()
	d := guardedOn(t, mytest.Start(t))
	other := guardedOn(t, d.server)
	f := prunetest.New(t, d.prunable())
	f.Acquire("live")
	f.Finish("old")
	f.Finish("newest")
	f.WantRefusal(fence.Prune{OnlyCluster: true}, other.name+".invoices")
	d.exec("CREATE USER pruner@localhost; GRANT SELECT, INSERT, UPDATE, DELETE ON fence.* TO pruner@localhost")
	r, err := mysql.Prune(t.Context(), d.server.Open(t, "pruner", ""), fence.Prune{Cluster: f.Cluster})
	if err != nil || r.Removed != 1 {
		t.Errorf("got %+v, %v; want 1 removed", r, err)
	}
}

func TestPruneWaitsForTransactionsAsLongAsItIsTold(t *testing.T) {
	t.Parallel()
	d := guardedOn(t, mytest.Start(t))
	f := prunetest.New(t, d.prunable())
	f.Finish("old")
	f.Finish("newest")
	pruned := make(chan fence.Pruned, 1)
	err := f.InTx(fence.WithToken(t.Context(), f.Acquire("open")...), 0, func() {
		go func() { pruned <- f.MustPrune(fence.Prune{LockTimeout: time.Minute}) }()
		const waiting = `SELECT COUNT(*) FROM information_schema.PROCESSLIST
			WHERE INFO LIKE 'UPDATE fence.settings%' AND TIME >= 3`
		for d.text(waiting) == "0" && len(pruned) == 0 {
			time.Sleep(50 * time.Millisecond)
		}
	})
	if got := <-pruned; err != nil || got.Removed != 1 {
		t.Errorf("Prune = %+v beside a transaction that ended with %v; want 1 removed", got, err)
	}
}
