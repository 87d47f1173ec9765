package mysql_test

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/mytest"
)

var server *mytest.Server

func TestMain(m *testing.M) { mytest.Main(m, &server) }

// long is how long a test waits for something that must happen.
const long = 30 * time.Second

// demo is the schema that most tests write to. Marks belong to the server, so a test's resources begin with the name of
// its database.
const demo = `
	CREATE TABLE customers (id VARCHAR(20) PRIMARY KEY) ENGINE=InnoDB;
	CREATE TABLE invoices (id VARCHAR(20) PRIMARY KEY, amount INT, customer VARCHAR(20), number INT UNIQUE, FOREIGN KEY (customer) REFERENCES customers (id)) ENGINE=InnoDB;
	CREATE TABLE rows (invoice VARCHAR(20) NOT NULL, n INT NOT NULL, v INT, PRIMARY KEY (invoice, n)) ENGINE=InnoDB;
	CREATE TABLE plain (id VARCHAR(20) PRIMARY KEY, amount INT) ENGINE=InnoDB;
	INSERT INTO customers VALUES ('c1'), ('c2');
	INSERT INTO invoices VALUES ('A', 0, 'c1', 1), ('B', 0, 'c1', 2), ('C', 0, 'c2', 3);
	INSERT INTO rows VALUES ('A', 1, 0), ('A', 2, 0), ('B', 1, 0);
	INSERT INTO plain VALUES ('A', 0);`

// database is one test's own, with an account that writes.
type database struct {
	t         testing.TB
	server    *mytest.Server
	name, app string
	root      *sql.DB
}

func unguarded(t testing.TB) *database { return unguardedOn(t, server) }

func unguardedOn(t testing.TB, s *mytest.Server) *database {
	t.Helper()
	d := emptyOn(t, s)
	d.exec(strings.ReplaceAll(demo, " rows ", " `rows` "))
	return d
}

func emptyOn(t testing.TB, s *mytest.Server) *database {
	t.Helper()
	d := &database{t: t, server: s, name: s.Database(t)}
	d.root, d.app = s.Open(t, "root", d.name), "app_"+d.name
	d.root.SetMaxIdleConns(-1)
	d.account(d.app, "SELECT, INSERT, UPDATE, DELETE")
	return d
}

func (d *database) options(table, column string) mysql.InstallOptions {
	return mysql.InstallOptions{Table: table, Resource: "'" + d.name + "/' || " + column}
}

// target is the database's URL on the command line.
func (d *database) target() string {
	return "mysql://root@/" + d.name + "?socket=" + url.QueryEscape(d.server.Socket(d.t))
}

func guarded(t testing.TB) *database { return guardedOn(t, server) }

func guardedOn(t testing.TB, s *mytest.Server) *database {
	t.Helper()
	d := unguardedOn(t, s)
	d.install(d.options("invoices", "id"))
	d.install(d.options("`rows`", "invoice"))
	t.Cleanup(func() { d.uninstall() })
	return d
}

// uninstall leaves the server without guarded tables for the next test.
func (d *database) uninstall() {
	for _, table := range []string{"invoices", "`rows`"} {
		d.uninstallTable(table)
	}
}

func (d *database) uninstallTable(table string) {
	if err := mysql.Uninstall(context.Background(), d.root, table, false); err != nil {
		d.t.Errorf("uninstall %s: %v", table, err)
	}
}

func (d *database) install(o mysql.InstallOptions) mysql.Inspection {
	d.t.Helper()
	r, err := mysql.Install(context.Background(), d.root, o)
	testkit.Must(d.t, err)
	return r
}

func (d *database) verify() mysql.Inspection {
	d.t.Helper()
	r, err := mysql.Verify(context.Background(), d.root)
	testkit.Must(d.t, err)
	return r
}

// wantLevel checks the enforcement level.
func (d *database) wantLevel(want fence.Level) {
	d.t.Helper()
	if r := d.verify(); r.Level != want {
		d.t.Errorf("level %q, want %q, findings %v", r.Level, want, r.Findings)
	}
}

func (d *database) wantFinding(effect fence.Effect, subject, text string) {
	d.t.Helper()
	r := d.verify()
	if !slices.ContainsFunc(r.Findings, func(f fence.Finding) bool {
		return f.Effect == effect && f.Subject == subject && strings.Contains(f.Text, text)
	}) {
		d.t.Errorf("findings %v; want %s %s: %s", r.Findings, effect, subject, text)
	}
}

func (d *database) exec(script string) {
	d.t.Helper()
	if _, err := d.root.Exec(script); err != nil {
		d.t.Fatalf("%s: %v", script, err)
	}
}

func (d *database) text(query string, args ...any) string {
	d.t.Helper()
	var s sql.NullString
	if err := d.root.QueryRow(query, args...).Scan(&s); err != nil && !errors.Is(err, sql.ErrNoRows) {
		d.t.Fatalf("%s: %v", query, err)
	}
	return s.String
}

func (d *database) want(query, want string) {
	d.t.Helper()
	if got := d.text(query); got != want {
		d.t.Errorf("%s: %q, want %q", query, got, want)
	}
}

func (d *database) mark(id string) string {
	d.t.Helper()
	return d.text("SELECT CONCAT(token, IFNULL(CONCAT(' ', holder), '')) FROM fence.high_water WHERE resource = ?", d.name+"/"+id)
}

func (d *database) wantMark(id, want string) {
	d.t.Helper()
	if got := d.mark(id); got != want {
		d.t.Errorf("the mark of %s: %q, want %q", id, got, want)
	}
}

// state returns the contents of all tables.
func (d *database) state() string {
	d.t.Helper()
	return d.text("SELECT GROUP_CONCAT(r ORDER BY r SEPARATOR '; ') FROM (" +
		"SELECT CONCAT_WS(' ', 'invoice', id, amount, customer, number) AS r FROM invoices UNION ALL " +
		"SELECT CONCAT_WS(' ', 'row', invoice, n, v) FROM `rows` UNION ALL " +
		"SELECT CONCAT_WS(' ', 'mark', resource, token, holder) FROM fence.high_water UNION ALL SELECT CONCAT('least ', least) FROM fence.settings) x")
}

// unchanged checks that do leaves the tables as they were.
func (d *database) unchanged(do func()) {
	d.t.Helper()
	before := d.state()
	do()
	if after := d.state(); after != before {
		d.t.Errorf("changed\nfrom %s\nto   %s", before, after)
	}
}

// account creates an account with privileges on the tables.
func (d *database) account(name, rights string) {
	d.t.Helper()
	d.exec(fmt.Sprintf("CREATE USER '%s'@'localhost'; GRANT %s ON %s.* TO '%[1]s'@'localhost'", name, rights, d.name))
	d.t.Cleanup(func() { d.root.Exec("DROP USER '" + name + "'@'localhost'") })
}

// procedure creates a procedure that the writer may call, and returns the call.
func (d *database) procedure(body string) string {
	d.t.Helper()
	name := fmt.Sprintf("%s.p%x", d.name, sha256.Sum256([]byte(body)))[:60]
	d.exec("CREATE PROCEDURE " + name + "() SQL SECURITY INVOKER BEGIN " + body + "; END; GRANT EXECUTE ON PROCEDURE " + name + " TO " + d.app + "@localhost")
	return "CALL " + name + "()"
}

// session is one connection.
type session struct {
	t    testing.TB
	d    *database
	conn *sql.Conn
}

func (d *database) as(account string) *session {
	d.t.Helper()
	db := d.server.Open(d.t, account, d.name)
	db.SetMaxIdleConns(-1)
	conn, err := db.Conn(context.Background())
	testkit.Must(d.t, err)
	d.t.Cleanup(func() { conn.Close() })
	return &session{d.t, d, conn}
}

func (d *database) session() *session { return d.as("root") }

// at runs a session in an isolation level.
func (s *session) at(level string) *session {
	s.ok("SET SESSION TRANSACTION ISOLATION LEVEL " + level)
	return s
}

func (s *session) try(script string) error {
	_, err := s.conn.ExecContext(context.Background(), script)
	return err
}

func (s *session) ok(script string) {
	s.t.Helper()
	if err := s.try(script); err != nil {
		s.t.Fatalf("%s: %v", script, err)
	}
}

// fails runs a script that must fail with an SQLSTATE and, unless it is empty, a text.
func (s *session) fails(state, text, script string) {
	s.t.Helper()
	wantError(s.t, script, s.try(script), state, text)
}

func stateOf(err error) string {
	if e, ok := errors.AsType[*driver.MySQLError](err); ok {
		return string(e.SQLState[:])
	}
	return ""
}

func wantError(t testing.TB, script string, err error, state, text string) {
	t.Helper()
	if stateOf(err) != state || !strings.Contains(fmt.Sprint(err), text) {
		t.Errorf("%s: %v, want %s %q", script, err, state, text)
	}
}

// enter returns the SQL that presents a token.
func (d *database) enter(token any, id string) string {
	return fmt.Sprintf("CALL fence.enter('%s/%s', %v, NULL); ", d.name, id, token)
}

const begin = "START TRANSACTION; "

// start runs a script that begins a transaction in a goroutine. Like fencemysql.InTx, it retries after an outdated
// snapshot.
func (s *session) start(script string) <-chan error {
	done := make(chan error, 1)
	go func() {
		err := s.try(script)
		if outdated(err) {
			err = errors.Join(s.try("ROLLBACK"), s.try(script))
		}
		done <- err
	}()
	return done
}

// outdated reports whether the server refused a lock because the snapshot is older than the row, as MariaDB does from
// 11.6.
func outdated(err error) bool {
	var e *driver.MySQLError
	return errors.As(err, &e) && e.Number == 1020
}

// waits starts a script, and checks that it waits for a lock.
func (s *session) waits(script string) <-chan error {
	s.t.Helper()
	done := s.start(script)
	s.d.waitsFor(done, script)
	return done
}

// waitsFor checks that the operation whose result arrives on done waits for a lock.
func (d *database) waitsFor(done <-chan error, what string) {
	d.t.Helper()
	testkit.Until(d.t, what+" to wait for a lock", func() bool { return len(done) > 0 || d.waiting() })
	if len(done) > 0 {
		d.t.Fatalf("%s returned %v, want it to wait", what, <-done)
	}
}

// waiting reports whether any session of the server waits for a row lock.
func (d *database) waiting() bool {
	var name, waits string
	testkit.Must(d.t, d.root.QueryRow("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'").Scan(&name, &waits))
	return waits != "0"
}
