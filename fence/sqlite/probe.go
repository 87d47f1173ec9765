package sqlite

import (
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/internal/sqlprobe"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// Prober is the conformance check's target for a database. It creates the scratch table highwater_verify at the
// first write, and drops it on Close.
type Prober struct {
	core
	db      *sql.DB
	file    string
	created bool
}

// core provides the Prober's methods that are the same for all SQL databases.
type core = sqlprobe.Core

// Probe opens a database that has a guard, for a conformance check. Run only one such check at a time in a database.
func Probe(ctx context.Context, file string) (*Prober, error) {
	db, err := Open(file)
	if err != nil {
		return nil, err
	}
	p := &Prober{db: db, file: file}
	if err := installed(ctx, db); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	p.core = sqlprobe.New(sqlprobe.Driver{
		Table: "highwater_verify", Paths: writePaths,
		Create: p.create, Begin: p.begin, Query: p.Query, Translate: fencesqlite.Translate,
		Denied: func(err error) bool { return strings.Contains(err.Error(), "TF00") },
	})
	return p, nil
}

//go:embed probe.sql
var probeSQL string

// create creates the scratch table on first use.
func (p *Prober) create(ctx context.Context) error {
	if p.created {
		return nil
	}
	err := write(ctx, p.db, func(tx *sql.Tx) error {
		if err := drop(ctx, tx); err != nil { // remove the leftovers of a conformance check that was killed
			return err
		}
		registered, err := sqlrows.Texts(ctx, tx, "SELECT name FROM fence_protected")
		if err != nil {
			return err
		}
		script := probeSQL
		// Guard the scratch table with triggers, unless the database has only a cooperative guard. The application's
		// tables then have no triggers, and the scratch table must behave like them.
		if !slices.Equal(registered, []string{cooperativeTable}) {
			script += guarded{name: "highwater_verify", resource: "resource", key: []string{rowid}}.plan()
		}
		_, err = tx.ExecContext(ctx, script)
		return err
	})
	p.created = err == nil
	return err
}

func drop(ctx context.Context, tx *sql.Tx) error {
	_, err := tx.ExecContext(ctx, `
		DROP VIEW IF EXISTS highwater_verify_view;
		DROP TABLE IF EXISTS highwater_verify_queue;
		DROP TABLE IF EXISTS highwater_verify;
		DROP TABLE IF EXISTS highwater_verify_exempt;
		DELETE FROM fence_protected WHERE name IN ('highwater_verify', 'highwater_verify_exempt');
		DELETE FROM fence_high_water WHERE resource || '/' GLOB 'fence-verify/*'`)
	for table, rows := range map[string]string{
		"fence_exemptions":      "name = 'highwater_verify_exempt'",
		"fence_maintenance_log": "role = 'highwater_verify'",
	} {
		exists := false
		if err == nil {
			exists, err = hasTable(ctx, tx, table)
		}
		if exists {
			_, err = tx.ExecContext(ctx, "DELETE FROM "+table+" WHERE "+rows)
		}
	}
	return err
}

// About describes the guard.
func (p *Prober) About(ctx context.Context) (conform.About, error) {
	report, err := Verify(ctx, p.db)
	if err != nil {
		return conform.About{}, err
	}
	a := conform.About{Marks: "table fence_high_water of " + p.file}
	a.Level, a.Findings, a.Cooperative = report.Level, report.Findings, report.Cooperative
	err = p.db.QueryRowContext(ctx, "SELECT 'SQLite ' || sqlite_version()").Scan(&a.Server)
	return a, err
}

const (
	ofResource = " FROM highwater_verify WHERE resource = {r}"
	insertNext = "INTO highwater_verify (resource, n, value) SELECT {r}, coalesce(max(n), 0) + 1, {v}" + ofResource
	insertLast = "INTO highwater_verify (resource, n, value) SELECT {r}, coalesce(max(n), 1), {v}" + ofResource
	last       = " WHERE resource = {r} AND n = (SELECT max(n)" + ofResource + ")"
	// attached names the write path that connects to a different database, and reaches the guarded file through ATTACH.
	attached = "attached"
)

var writePaths = []sqlprobe.Path{
	sqlprobe.SQL("insert", "INSERT "+insertNext),
	sqlprobe.SQL("update", "UPDATE highwater_verify SET value = {v}"+last),
	sqlprobe.SQL("insert or replace", "INSERT OR REPLACE "+insertLast),
	sqlprobe.SQL("replace", "REPLACE "+insertLast),
	sqlprobe.SQL("insert on conflict",
		"INSERT "+insertLast+" ON CONFLICT (resource, n) DO UPDATE SET value = excluded.value"),
	sqlprobe.SQL("insert or ignore", "INSERT OR IGNORE "+insertNext),
	sqlprobe.SQL("update or ignore", "UPDATE OR IGNORE highwater_verify SET value = {v}"+last),
	sqlprobe.SQL("update or replace", "UPDATE OR REPLACE highwater_verify SET value = {v}, n = n + 1"+last),
	sqlprobe.SQL("update from", "UPDATE highwater_verify SET value = new.value FROM (SELECT {v} AS value) AS new"+last),
	sqlprobe.SQL("delete and insert", "DELETE"+ofResource, "INSERT "+insertNext),
	sqlprobe.SQL("WITH",
		"WITH new (value) AS (SELECT {v}) UPDATE highwater_verify SET value = (SELECT value FROM new)"+last),
	sqlprobe.SQL("view", "UPDATE highwater_verify_view SET value = {v} WHERE resource = {r}"),
	sqlprobe.SQL("trigger of another table", "INSERT INTO highwater_verify_queue (resource, value) VALUES ({r}, {v})"),
	sqlprobe.SQL("savepoint", "SAVEPOINT inner", "UPDATE highwater_verify SET value = {v}"+last, "RELEASE inner"),
	sqlprobe.SQL(attached, "INSERT "+strings.ReplaceAll(insertNext, "highwater_verify", "attached.highwater_verify")),
}

// Query runs the user's statement on a read-only connection, and returns its first value.
func (p *Prober) Query(ctx context.Context, statement conform.Statement) (string, error) {
	conn, err := p.db.Conn(ctx)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if _, err := conn.ExecContext(ctx, "PRAGMA query_only = ON"); err != nil {
		return "", err
	}
	defer conn.ExecContext(context.WithoutCancel(ctx), "PRAGMA query_only = OFF")
	return sqlprobe.FirstValue(ctx, conn, statement)
}

// begin implements [sqlprobe.Driver].
func (p *Prober) begin(ctx context.Context, purpose string, tokens []fence.Token) (_ sqlprobe.Tx, err error) {
	db := p.db
	if purpose == attached {
		const memory = "file::memory:?_pragma=busy_timeout(%d)&_pragma=foreign_keys(1)&_pragma=recursive_triggers(1)"
		if db, err = sql.Open("sqlite", fmt.Sprintf(memory, DefaultBusyTimeout.Milliseconds())); err != nil {
			return nil, err
		}
		defer db.Close() // the transaction keeps its connection until it ends
		name := "file:" + (&url.URL{Path: filepath.Clean(p.file)}).EscapedPath() + "?mode=rw"
		if _, err := db.ExecContext(ctx, "ATTACH ? AS attached", name); err != nil {
			return nil, err
		}
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return nil, err
	}
	return probeTx{sqlprobe.SQLTx{Tx: tx}, len(tokens) > 0}, fencesqlite.Enter(ctx, tx, tokens...)
}

type probeTx struct {
	sqlprobe.SQLTx
	// entered means that begin has presented tokens, so Commit must delete them from fence_claim. If the user's SQL
	// presents a token itself, it must also delete it itself.
	entered bool
}

// Run runs a statement. Its count includes the rows that triggers write.
func (tx probeTx) Run(ctx context.Context, s conform.Statement) (n int64, err error) {
	if err = tx.QueryRowContext(ctx, "SELECT total_changes()").Scan(&n); err == nil {
		_, err = tx.SQLTx.Run(ctx, s)
	}
	if err == nil {
		err = tx.QueryRowContext(ctx, "SELECT total_changes() - ?", n).Scan(&n)
	}
	return n, err
}

func (tx probeTx) Commit(ctx context.Context) error {
	defer tx.Rollback()
	if tx.entered {
		if err := fencesqlite.Leave(ctx, tx.Tx); err != nil {
			return err
		}
	}
	return tx.Tx.Commit()
}

// Mark returns the mark of a resource, or the minimum mark if it has none.
func (p *Prober) Mark(ctx context.Context, resource string) (fence.Mark, error) {
	return Mark(ctx, p.db, resource)
}

// Close drops the scratch tables, and the marks of the resources that are reserved for the conformance check.
func (p *Prober) Close() error {
	var err error
	if p.created {
		err = write(context.Background(), p.db, func(tx *sql.Tx) error { return drop(context.Background(), tx) })
	}
	return errors.Join(err, p.db.Close())
}
