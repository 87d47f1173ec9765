package fencemysql_test

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/internal/mytest"
)

// A body's steps are those of runBody. mariaDB is its outcome, and mySQL is that on MySQL if it differs, or "limit" if
// the manual says that it can be wrong. A success must save one write, and a rollback none.
var deadlockBodies = []struct{ body, mariaDB, mySQL string }{
	{"write, deadlock, return", "success", ""},
	{"write, duplicate, SET @a = 1, deadlock, return", "success", ""},
	{"write, deadlock, ROLLBACK, return", "success", ""},
	{"write, CREATE TEMPORARY TABLE scratch (n INT), deadlock, DROP TABLE scratch, return", "success", ""},
	{"write, TRUNCATE staging, deadlock, return", "unknown", "limit"},
	{"write, COMMIT, deadlock, return", "unknown", "limit"},
	{"write, BEGIN, deadlock, return", "unknown", "limit"},

	{"write, deadlock, raise", "unknown", ""},
	{"UPDATE invoices SET amount = amount + 1 WHERE id = 'C-7', deadlock, raise", "unknown", ""},
	{"write, TRUNCATE staging, deadlock, raise", "unknown", ""},
	{"write, BEGIN, deadlock, raise", "unknown", ""},
	{"write, SET autocommit = 0, SET autocommit = 1, deadlock, raise", "unknown", ""},
	{"ROLLBACK, write, deadlock, raise", "unknown", ""},
	{"deadlock, write, raise", "unknown", ""},
	{"deadlock, write, duplicate, raise", "unknown", ""},
	{"deadlock, write, deadlock, raise", "unknown", ""},

	{"write, duplicate, CREATE OR REPLACE VIEW v AS SELECT 1", "success", ""},
	{"write, ROLLBACK", "unknown", "limit"},
	{"write, ROLLBACK, COMMIT", "unknown", "limit"},
	{"write, deadlock", "unknown", "limit"},
	{"write, deadlock, SET @a = 1, UNLOCK TABLES, BEGIN", "unknown", "limit"},
}

func TestOutcomesAroundADeadlock(t *testing.T) {
	checkDeadlockBodies(t, server)
}

// checkDeadlockBodies uses one connection for all bodies, so that each meets the counters of the earlier ones.
func checkDeadlockBodies(t *testing.T, on *mytest.Server) {
	var name string
	testkit.Must(t, guardedOn(t, on).QueryRow("SELECT DATABASE()").Scan(&name))
	pool, admin := on.Open(t, "root", name), on.Open(t, "root", name)
	pool.SetMaxOpenConns(1)
	mustExec(t, admin, "CREATE TABLE staging (n INT PRIMARY KEY); CREATE TABLE ballast (n INT)")
	number += 10
	for _, autocommit := range []string{"autocommit = 1", "autocommit = 0"} {
		for _, c := range deadlockBodies {
			want := c.mariaDB
			if !on.MariaDB() {
				want = cmp.Or(c.mySQL, want)
			}
			if want == "limit" {
				continue
			}
			mustExec(t, admin, "DELETE FROM free_lines")
			mustExec(t, pool, "SET "+autocommit)
			err := runBody(t, pool, admin, c.body)
			var claims sql.NullString
			testkit.Must(t, pool.QueryRow("SELECT @fence_claims").Scan(&claims))
			if claims.Valid && on.MariaDB() {
				t.Errorf("%s: InTx left the claims %q, want none", c.body, claims.String)
			}
			saved := savedLines(t, admin)
			got, truthful := "rollback", saved == 0
			if err == nil {
				got, truthful = "success", saved == 1
			} else if errors.Is(err, lease.ErrOutcomeUnknown) {
				got, truthful = "unknown", saved <= 1
			}
			if got != want || !truthful {
				t.Errorf("%s, with %s: InTx saved %d writes and returned %v, want %s", c.body, autocommit, saved, err, want)
			}
		}
	}
}

func TestAdministrativeStatementDoesNotHideADeadlock(t *testing.T) {
	var name string
	testkit.Must(t, guarded(t).QueryRow("SELECT DATABASE()").Scan(&name))
	pool, admin := server.Open(t, "root", name), server.Open(t, "root", name)
	pool.SetMaxOpenConns(1)
	mustExec(t, admin, "CREATE TABLE ballast (n INT)")
	if server.MariaDB() { // on MySQL, a connection that has run DDL misses every ignored deadlock
		mustExec(t, pool, "TRUNCATE ballast")
	}
	number += 10
	err := runBody(t, pool, admin, "write, deadlock, CACHE INDEX ballast IN default")
	if !errors.Is(err, lease.ErrOutcomeUnknown) {
		t.Errorf("InTx saved %d writes and returned %v, want an unknown outcome", savedLines(t, admin), err)
	}
}

const insertLine = "INSERT INTO free_lines VALUES ('C-7', 1)"

func savedLines(t *testing.T, db *sql.DB) (n int) {
	testkit.Must(t, db.QueryRow("SELECT COUNT(*) FROM free_lines").Scan(&n))
	return n
}

// runBody runs steps in InTx. A second attempt only writes.
func runBody(t *testing.T, pool, admin *sql.DB, body string) error {
	return fencemysql.InTx(with(t, "invoices/C-7", number, ""), pool, nil, func(tx *sql.Tx) error {
		steps := strings.Split(body, ", ")
		body = "write"
		var deadlock error
		for _, step := range steps {
			switch step {
			case "write":
				mustExec(t, tx, insertLine)
			case "duplicate":
				_, err := tx.Exec("INSERT INTO staging VALUES (1), (1)")
				wantServerError(t, err, 1062)
			case "deadlock":
				deadlock = loseDeadlock(t, tx, admin)
			case "return":
				return deadlock
			case "raise":
				return fmt.Errorf("the job failed: %v", deadlock)
			default:
				mustExec(t, tx, step)
			}
		}
		return nil
	})
}

// loseDeadlock makes a single statement the victim of a deadlock, so it also works once the transaction has ended.
func loseDeadlock(t *testing.T, tx *sql.Tx, admin *sql.DB) error {
	rival, err := admin.Begin()
	testkit.Must(t, err)
	defer rival.Rollback()
	// The server rolls back the transaction with fewer changes.
	mustExec(t, rival, "INSERT INTO ballast VALUES (0)"+strings.Repeat(", (0)", 100))
	mustExec(t, rival, "UPDATE free SET amount = 0 WHERE id = 'C-7'")
	lost := make(chan error, 1)
	go func() {
		_, err := tx.Exec("UPDATE free SET amount = ?", -1)
		lost <- err
	}()
	dirty, err := admin.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadUncommitted})
	testkit.Must(t, err)
	defer dirty.Rollback()
	testkit.Until(t, "the victim has locked the first row", func() bool {
		var amount int
		testkit.Must(t, dirty.QueryRow("SELECT amount FROM free WHERE id = 'B-1042'").Scan(&amount))
		return amount == -1
	})
	mustExec(t, rival, "UPDATE free SET amount = 0 WHERE id = 'B-1042'")
	err = <-lost
	wantServerError(t, err, 1213)
	return err
}

func wantServerError(t *testing.T, err error, number uint16) {
	t.Helper()
	if !errors.Is(err, &mysql.MySQLError{Number: number}) {
		t.Fatalf("got %v, want error %d", err, number)
	}
}

type execer interface {
	Exec(query string, args ...any) (sql.Result, error)
}

func mustExec(t *testing.T, db execer, statement string) {
	t.Helper()
	if _, err := db.Exec(statement); err != nil {
		t.Fatalf("%s: %v", statement, err)
	}
}
