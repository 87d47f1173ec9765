package fencemysql_test

import (
	"context"
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/test/guards/internal/turns"
	"github.com/highwater/highwater/test/internal/mytest"
)

func TestNoUpdateIsLost(t *testing.T) {
	own := mytest.Start(t)
	db := own.Open(t, "root", own.Database(t))
	if _, err := db.Exec(turns.Table); err != nil {
		t.Fatal(err)
	}
	o := mysql.InstallOptions{Table: "totals", Resource: turns.Resource, NoEvict: true, LockTimeout: time.Minute}
	if _, err := mysql.Install(t.Context(), db, o); err != nil {
		t.Fatal(err)
	}
	helper := func(level sql.IsolationLevel) turns.Helper {
		return turns.Helper{
			InTx: func(ctx context.Context, block func(turns.Session) error) error {
				turns.Began(ctx) // START TRANSACTION takes no snapshot, so just before it is as good as after
				return fencemysql.InTx(ctx, db, &sql.TxOptions{Isolation: level},
					func(tx *sql.Tx) error { return block(turns.SQL{On: tx}) })
			},
			Guard: fencemysql.Guard(db), Outside: turns.SQL{On: db},
			Waiting: func() bool {
				var name, waits string
				db.QueryRow("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").Scan(&name, &waits)
				return waits != "0"
			},
		}
	}
	for _, level := range []sql.IsolationLevel{sql.LevelDefault, sql.LevelReadCommitted, sql.LevelSerializable} {
		t.Run(level.String(), func(t *testing.T) { turns.Check(t, helper(level)) })
	}
	t.Run("unsealed", func(t *testing.T) {
		turns.CheckLoses(t, turns.Unsealed(helper(sql.LevelDefault)), turns.AfterRead)
	})

	// This is the danger that the documentation of Enter describes.
	t.Run("read before Enter", func(t *testing.T) {
		h := helper(sql.LevelDefault)
		h.InTx = func(ctx context.Context, block func(turns.Session) error) error {
			tx, err := db.BeginTx(ctx, nil)
			if err != nil {
				return err
			}
			defer tx.Rollback()
			// From 11.6, MariaDB refuses to lock a mark that is newer than the snapshot.
			_, err = tx.Exec("SET @unused = 0 /*M!110602 , innodb_snapshot_isolation = OFF */; SELECT COUNT(*) FROM totals")
			turns.Began(ctx)
			if err := errors.Join(err, fencemysql.Enter(ctx, tx, fence.Tokens(ctx)...)); err != nil {
				return err
			}
			if err := block(turns.SQL{On: tx}); err != nil {
				return err
			}
			return tx.Commit()
		}
		turns.CheckLoses(t, h, turns.BeforeClaim, turns.DuringClaim)
	})
}
