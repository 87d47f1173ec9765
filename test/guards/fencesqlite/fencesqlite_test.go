package fencesqlite_test

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
)

// guarded is a database whose invoices are guarded.
func guarded(t *testing.T) *sql.DB {
	t.Helper()
	file := filepath.Join(t.TempDir(), "billing.db")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	db, err := sqlite.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	if _, err := db.Exec("CREATE TABLE invoices (id TEXT PRIMARY KEY, amount INTEGER)"); err != nil {
		t.Fatal(err)
	}
	if _, err := sqlite.Install(t.Context(), db, sqlite.InstallOptions{Table: "invoices", Resource: "'invoices/' || id"}); err != nil {
		t.Fatal(err)
	}
	return db
}

func TestEnterAndLeave(t *testing.T) {
	db := guarded(t)
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: "invoices/B-1042", Number: 41})
	for _, c := range []struct {
		number int64
		leave  bool
		want   error
	}{{50, true, nil}, {50, false, errors.New("constraint failed: FOREIGN KEY constraint failed (787)")}, {49, true, fence.ErrFenced}} {
		tx, err := db.Begin()
		if err != nil {
			t.Fatal(err)
		}
		err = fencesqlite.Enter(ctx, tx, fence.Token{Resource: "invoices/B-1042", Number: c.number})
		if err == nil && c.leave {
			err = fencesqlite.Leave(ctx, tx)
		}
		if err == nil {
			err = fencesqlite.Translate(tx.Commit())
		}
		tx.Rollback()
		if !errors.Is(err, c.want) && (err == nil || err.Error() != c.want.Error()) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if ctx.Err() != nil {
		t.Error("the context of another token has ended")
	}
}

func TestTranslateWrapsOnlyTheGuardsErrors(t *testing.T) {
	other := errors.New("disk I/O error")
	if err := fencesqlite.Translate(other); err != other {
		t.Error(err)
	}
	if err := fencesqlite.Translate(nil); err != nil {
		t.Error(err)
	}
	for text, want := range map[string]error{
		"TF001 fence stale token": fence.ErrFenced, "constraint failed: TF003 fence conflict (1811)": fence.ErrFenced,
		"TF002 fence: this transaction has shown no token": fence.ErrNoToken, "database is locked (5) (SQLITE_BUSY)": fence.ErrBusy,
	} {
		cause := errors.New(text)
		err := fencesqlite.Translate(cause)
		if !errors.Is(err, want) || !errors.Is(err, cause) || fencesqlite.Translate(err) != err {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestParallelTransactionOfTheSameLeaseIsNoOlderWrite(t *testing.T) {
	db := guarded(t)
	db.SetMaxOpenConns(2)
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: "invoices/B-1042", Number: 41})
	err := fencesqlite.InTx(ctx, db, func(*sql.Tx) error {
		if _, err := db.Exec("PRAGMA busy_timeout = 1"); err != nil {
			t.Fatal(err)
		}
		return fencesqlite.InTx(ctx, db, func(*sql.Tx) error { return nil })
	})
	if busy, ok := errors.AsType[*fence.BusyError](err); !ok || !busy.Own {
		t.Errorf("InTx beside a transaction of its own lease returned %v, want a BusyError with Own", err)
	}
}
