package fencesqlite_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/internal/testkit"
)

var errRefused = errors.New("refused")

// refusing is a connector, its real connection and that one's transaction, whose Commit and Rollback fail.
type refusing struct {
	driver.Conn
	real      driver.Driver
	file      string
	statement string // fails too
}

func (r refusing) Driver() driver.Driver { return r.real }
func (refusing) Commit() error           { return errRefused }
func (refusing) Rollback() error         { return errRefused }

func (r refusing) Connect(context.Context) (_ driver.Conn, err error) {
	r.Conn, err = r.real.Open(r.file)
	return r, err
}

func (r refusing) BeginTx(ctx context.Context, _ driver.TxOptions) (driver.Tx, error) {
	_, err := r.ExecContext(ctx, "BEGIN", nil)
	return r, err
}

func (r refusing) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if query == r.statement {
		return nil, errRefused
	}
	return r.Conn.(driver.ExecerContext).ExecContext(ctx, query, args)
}

func TestFailedBlockLeavesNoTransactionInThePool(t *testing.T) {
	const insert = "INSERT INTO invoices VALUES ('B-1042', 1)"
	ctx := fence.WithToken(t.Context(), fence.Token{Resource: "invoices/B-1042", Number: 41})
	admin := guarded(t)
	var file string
	testkit.Must(t, admin.QueryRow("SELECT file FROM pragma_database_list").Scan(&file))
	for _, c := range []struct {
		name, body, refused string
		connections         int
	}{
		{"the commit fails", insert, "", 1},
		{"the rollback fails", insert + "; " + insert, "", 1},
		{"every rollback fails", insert + "; " + insert, "ROLLBACK", 0},
		{"SQLite has rolled back", insert + "; INSERT OR ROLLBACK INTO invoices VALUES ('B-1042', 1)", "", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			connector := refusing{real: admin.Driver(), file: file, statement: c.refused}
			pool := sql.OpenDB(struct{ driver.Connector }{connector}) // hides the connection's Close
			defer pool.Close()
			err := fencesqlite.InTx(ctx, pool, func(tx *sql.Tx) error {
				_, err := tx.Exec(c.body)
				return err
			})
			if open := pool.Stats().OpenConnections; err == nil || open != c.connections {
				t.Errorf("InTx returned %v and left %d connections, want an error and %d", err, open, c.connections)
			}
			var rows int
			testkit.Must(t, pool.QueryRow("SELECT count(*) FROM invoices").Scan(&rows))
			if rows != 0 {
				t.Errorf("the pool's next user sees %d rows, want 0", rows)
			}
		})
	}
}
