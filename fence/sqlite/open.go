package sqlite

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"time"

	_ "modernc.org/sqlite" // the driver

	"github.com/highwater/highwater/fence/fencesqlite"
)

// DefaultBusyTimeout is how long a connection from [Open] waits for another writer.
const DefaultBusyTimeout = 3 * time.Second

// Open opens an existing database with [fencesqlite.Settings], [DefaultBusyTimeout] and IMMEDIATE transactions. The
// functions of this package also accept a database from another driver, if its transactions are IMMEDIATE.
func Open(file string) (*sql.DB, error) {
	if _, err := os.Stat(file); err != nil {
		return nil, err
	}
	path := (&url.URL{Path: filepath.Clean(file)}).EscapedPath()
	options := url.Values{
		"mode":    {"rw"},
		"_txlock": {"immediate"},
		"_dqs":    {"0"}, // "x" is always a column, never a string
		"_pragma": {
			fmt.Sprintf("busy_timeout(%d)", DefaultBusyTimeout.Milliseconds()),
			"foreign_keys(1)", "recursive_triggers(1)", "synchronous(extra)",
		},
	}
	return sql.Open("sqlite", "file:"+path+"?"+options.Encode())
}

// write runs do in one transaction.
func write(ctx context.Context, db *sql.DB, do func(*sql.Tx) error) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := conn.ExecContext(ctx, fencesqlite.Settings); err != nil {
		return err
	}
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return fencesqlite.Translate(err)
	}
	defer tx.Rollback()
	if err := do(tx); err != nil {
		return fencesqlite.Translate(err)
	}
	return fencesqlite.Translate(tx.Commit())
}
