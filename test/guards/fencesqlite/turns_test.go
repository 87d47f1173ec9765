package fencesqlite_test

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/test/guards/internal/turns"
)

// counters returns a guarded database whose transactions are deferred, and fail at once if another is writing.
func counters(t *testing.T, journal string) *sql.DB {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "turns.db")+
		"?_pragma=foreign_keys(1)&_pragma=journal_mode("+journal+")")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if _, err := db.Exec(turns.Table); err != nil {
		t.Fatal(err)
	}
	if _, err := sqlite.Install(t.Context(), db, sqlite.InstallOptions{Table: "totals", Resource: turns.Resource}); err != nil {
		t.Fatal(err)
	}
	return db
}

// SQLite has one isolation level, but two kinds of journal.
func TestNoUpdateIsLost(t *testing.T) {
	for _, journal := range []string{"wal", "delete"} {
		db := counters(t, journal)
		h := turns.Helper{
			InTx: func(ctx context.Context, block func(turns.Session) error) error {
				turns.Began(ctx) // BEGIN takes no snapshot, so just before it is as good as after
				return fencesqlite.InTx(ctx, db, func(tx *sql.Tx) error { return block(turns.SQL{On: tx}) })
			},
			Guard: fencesqlite.Guard(db), Outside: turns.SQL{On: db},
		}
		t.Run(journal, func(t *testing.T) { turns.Check(t, h) })
		t.Run(journal+", unsealed", func(t *testing.T) { turns.CheckLoses(t, turns.Unsealed(h), turns.AfterRead) })
	}
}

func TestEnterRefusesAnOutdatedSnapshot(t *testing.T) {
	db := counters(t, "wal")
	tx, err := db.Begin()
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	if _, err := (turns.SQL{On: tx}).Int("SELECT count(*) FROM totals"); err != nil {
		t.Fatal(err)
	}
	if err := fencesqlite.Seal(fence.WithToken(t.Context(), fence.Token{Resource: "turns/a", Number: 41}), db); err != nil {
		t.Fatal(err)
	}
	err = fencesqlite.Enter(t.Context(), tx, fence.Token{Resource: "turns/a", Number: 42})
	if !errors.Is(err, fence.ErrBusy) || !strings.Contains(err.Error(), "present tokens before reading") {
		t.Error(err)
	}
}
