package fencesqlite_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"weak"

	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/internal/testkit"
)

const bothPragmas = "PRAGMA foreign_keys = ON; PRAGMA recursive_triggers = ON" // so that no block recompiles the claim

func TestPreparedClaimNoticesLaterChanges(t *testing.T) {
	for _, c := range []struct {
		change    string
		elsewhere bool
		want      string
	}{
		{"CREATE TABLE new AS SELECT * FROM invoices; DROP TABLE invoices; ALTER TABLE new RENAME TO invoices", true, "lost its triggers"},
		{"UPDATE fence_high_water SET token = 42", true, "stale"},
		{"PRAGMA journal_mode = MEMORY", false, "journal_mode must not be"},
	} {
		a := newApplication(t, invoices, bothPragmas)
		testkit.Must(t, a.fenced(pay))
		changer := a
		if c.elsewhere {
			changer.db = sql.OpenDB(&counting{real: a.db.Driver(), file: a.file()})
			defer changer.db.Close()
		}
		changer.exec(c.change)
		if text := fmt.Sprint(a.fenced(pay)); !strings.Contains(text, c.want) {
			t.Errorf("after %s, InTx returned %s, want %q", c.change, text, c.want)
		}
		a.want("SELECT amount FROM invoices", "1")
	}
}

func (a application) file() (name string) {
	testkit.Must(a.t, a.db.QueryRow("SELECT file FROM pragma_database_list").Scan(&name))
	return name
}

// counting is a connector and its only connection, which compiles every statement through Prepare.
type counting struct {
	driver.Conn
	real   driver.Driver
	file   string
	claims int
}

func (c *counting) Driver() driver.Driver { return c.real }

func (c *counting) Connect(context.Context) (_ driver.Conn, err error) {
	c.Conn, err = c.real.Open(c.file)
	return c, err
}

func (c *counting) Prepare(query string) (driver.Stmt, error) {
	if strings.HasPrefix(query, "INSERT INTO fence_claim") {
		c.claims++
	}
	return c.Conn.Prepare(query)
}

func TestClaimIsPreparedOnceAndKeepsNoPoolInMemory(t *testing.T) {
	a := newApplication(t, invoices, bothPragmas)
	conn := &counting{real: a.db.Driver(), file: a.file()}
	a.db = sql.OpenDB(conn)
	for range 3 {
		testkit.Must(t, a.fenced(pay))
		runtime.GC()
	}
	if conn.claims != 1 {
		t.Errorf("three blocks prepared the claim %d times, want once", conn.claims)
	}
	testkit.Must(t, a.db.Close())
	if err := fencesqlite.Seal(a.ctx, a.db); err == nil || !strings.Contains(err.Error(), "closed") {
		t.Errorf("Seal on a closed pool returned %v, want that it is closed", err)
	}
	pool := weak.Make(a.db)
	a.db = nil
	testkit.Until(t, "the closed pool to be collected", func() bool {
		runtime.GC()
		return pool.Value() == nil
	})
}
