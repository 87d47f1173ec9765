package postgres_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/pgtest"
)

const long = 30 * time.Second

var server *pgtest.Server

func TestMain(m *testing.M) {
	flag.Parse()
	var config []string
	if flag.Lookup("test.bench").Value.String() != "" {
		config = []string{"fsync=on"} // PostgreSQL's default
	}
	pgtest.Main(m, &server, config...)
}

// demo is the guarded database that most tests write to. tabowner owns the tables, app writes to them, and neither owns
// the guard.
const demo = `
	set role tabowner;
	create table customers (id text primary key);
	create table invoices (id text primary key, amount int, customer text references customers on delete cascade on update cascade, note text);
	create table lines (invoice text not null, n int, v int, primary key (invoice, n));
	create table parts (id text not null, y int not null, v int) partition by list (y);
	create table parts_1 partition of parts for values in (1);
	create table parts_2 partition of parts for values in (2);
	create table plain (id text primary key, amount int);
	grant all on all tables in schema public to app;
	reset role;
	insert into plain values ('A', 0);` + demoRows

const demoRows = `
	insert into customers values ('c1'), ('c2');
	insert into invoices values ('A', 0, 'c1'), ('B', 0, 'c1'), ('C', 0, 'c2');
	insert into lines select 'A', g, 0 from generate_series(1, 3) g;
	insert into parts values ('A', 1, 0), ('A', 2, 0), ('B', 1, 0);`

// On a slow machine, a transaction that a test keeps waiting must not time out, nor evict the one that it waits for.
var guards = []postgres.InstallOptions{
	{Table: "invoices", Resource: "'invoices/' || id", LockTimeout: long, NoEvict: true},
	{Table: "lines", Resource: "'invoices/' || invoice", LockTimeout: long, NoEvict: true},
	{Table: "parts", Resource: "'invoices/' || id", LockTimeout: long, NoEvict: true},
}

var template struct {
	once  sync.Once
	ready bool
}

// roles creates the tests' roles, which belong to the server and not to one database.
func roles(t testing.TB) {
	admin := server.Connect(t, "postgres", "postgres")
	defer admin.Close(context.Background())
	template.once.Do(func() {
		exec(t, admin, "create role app login; create role tabowner login")
		if major(admin) >= 15 { // the permission to disable ordinary triggers can be granted
			exec(t, admin, "grant set on parameter session_replication_role to app, tabowner")
		}
		exec(t, admin, "create database unguarded_demo")
		db := server.Connect(t, "postgres", "unguarded_demo")
		exec(t, db, "grant create on schema public to tabowner; "+demo)
		db.Close(context.Background())
		exec(t, admin, "create database guarded_demo template unguarded_demo")
		db = server.Connect(t, "postgres", "guarded_demo")
		for _, g := range guards {
			if _, err := postgres.Install(context.Background(), db, g); err != nil {
				t.Fatal(err)
			}
		}
		db.Close(context.Background())
		template.ready = true
	})
	if !template.ready {
		t.Fatal("the demo databases could not be made; see the first failure")
	}
}

// major is the server's major version.
func major(conn *pgx.Conn) (version int) {
	fmt.Sscanf(conn.PgConn().ParameterStatus("server_version"), "%d", &version)
	return version
}

// database belongs to one test. Such tests run in parallel, unless they restart the server, change a role's
// server-wide permissions, or need over a quarter of the server's 100 connections.
type database struct {
	t     testing.TB
	name  string
	admin *pgx.Conn
}

func guarded(t testing.TB) *database   { return newDatabase(t, "guarded_demo") }
func unguarded(t testing.TB) *database { return newDatabase(t, "unguarded_demo") }

func newDatabase(t testing.TB, from string) *database {
	t.Helper()
	roles(t)
	name := server.Database(t, from)
	return &database{t, name, server.Connect(t, "postgres", name)}
}

// used holds guarded databases that can be reused.
var used = make(chan string, 100)

// rows returns a guarded database for a test that changes only rows and marks. It is reused, because creating one takes
// a quarter of a second.
func rows(t testing.TB) *database {
	t.Helper()
	roles(t)
	var name string
	select {
	case name = <-used:
	default:
		name = server.Database(t, "guarded_demo")
	}
	t.Cleanup(func() { used <- name })
	d := &database{t, name, server.Connect(t, "postgres", name)}
	d.reset()
	return d
}

// as connects as a role.
func (d *database) as(role string) *session {
	d.t.Helper()
	s := &session{d, server.Connect(d.t, role, d.name)}
	exec(d.t, s.conn, "set idle_in_transaction_session_timeout = '60s'")
	return s
}

// dial connects to a URL, which may be a pooler's.
func (d *database) dial(url string) *session {
	d.t.Helper()
	config, err := pgx.ParseConfig(url)
	testkit.Must(d.t, err)
	conn, err := postgres.Connect(d.t.Context(), config)
	testkit.Must(d.t, err)
	d.t.Cleanup(func() { conn.Close(context.Background()) })
	return &session{d, conn}
}

func (d *database) app() *session { d.t.Helper(); return d.as("app") }

func (d *database) exec(sql string) { d.t.Helper(); exec(d.t, d.admin, sql) }

// text returns a query's single value as text.
func (d *database) text(query string) string {
	d.t.Helper()
	var s *string
	if err := d.admin.QueryRow(context.Background(), query).Scan(&s); err != nil {
		d.t.Fatalf("%s: %v", query, err)
	}
	if s == nil {
		return "null"
	}
	return *s
}

// mark returns a resource's mark, or "".
func (d *database) mark(resource string) string {
	d.t.Helper()
	return d.text("select coalesce((select token::text from fence.high_water where resource = '" + resource + "'), '')")
}

func (d *database) wantMark(resource, want string) {
	d.t.Helper()
	if got := d.mark(resource); got != want {
		d.t.Errorf("the mark of %s is %q, want %q", resource, got, want)
	}
}

func (d *database) want(query, want string) {
	d.t.Helper()
	if got := d.text(query); got != want {
		d.t.Errorf("%s: %q, want %q", query, got, want)
	}
}

// session is one connection.
type session struct {
	d    *database
	conn *pgx.Conn
}

func exec(t testing.TB, conn *pgx.Conn, sql string) {
	t.Helper()
	if err := try(conn, sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// try runs one or several statements.
func try(conn *pgx.Conn, sql string) error {
	ctx, cancel := context.WithTimeout(context.Background(), long)
	defer cancel()
	_, err := conn.PgConn().Exec(ctx, sql).ReadAll()
	return err
}

func (s *session) try(sql string) error { return try(s.conn, sql) }

func (s *session) ok(sql string) {
	s.d.t.Helper()
	exec(s.d.t, s.conn, sql)
}

// fails runs sql, which must fail with one of the SQLSTATEs, and ends its transaction.
func (s *session) fails(sql string, states ...string) *pgconn.PgError {
	s.d.t.Helper()
	err := s.try(sql)
	wantState(s.d.t, sql, err, states...)
	s.try("rollback")
	var e *pgconn.PgError
	errors.As(err, &e)
	return e
}

func wantState(t testing.TB, what string, err error, states ...string) {
	t.Helper()
	if got := state(err); !slices.Contains(states, got) {
		t.Fatalf("%s: %q (%v), want SQLSTATE %s", what, got, err, strings.Join(states, " or "))
	}
}

// state returns the SQLSTATE of an error: "" for nil, and "?" for an error without one.
func state(err error) string {
	var e *pgconn.PgError
	switch {
	case err == nil:
		return ""
	case errors.As(err, &e):
		return e.Code
	}
	return "?"
}

// start runs sql in the background.
func (s *session) start(sql string) *running {
	r := &running{s, sql, make(chan error, 1)}
	go func() { r.err <- s.try(sql) }()
	return r
}

// running is a statement that runs in the background.
type running struct {
	s   *session
	sql string
	err chan error
}

// blocked waits until the session waits for a lock.
func (r *running) blocked() *running {
	r.s.d.t.Helper()
	blockers := "select cardinality(pg_blocking_pids(" + itoa(r.s.conn.PgConn().PID()) + "))::text"
	testkit.Until(r.s.d.t, r.sql+" to wait for a lock", func() bool { return len(r.err) > 0 || r.s.d.text(blockers) != "0" })
	if len(r.err) > 0 {
		r.s.d.t.Fatalf("%s returned %v, want it to wait", r.sql, <-r.err)
	}
	return r
}

// ends waits for the statement to finish.
func (r *running) ends() error {
	r.s.d.t.Helper()
	select {
	case err := <-r.err:
		return err
	case <-time.After(long):
		r.s.d.t.Fatalf("%s: does not end", r.sql)
		return nil
	}
}

func (r *running) ok() {
	r.s.d.t.Helper()
	if err := r.ends(); err != nil {
		r.s.d.t.Fatalf("%s: %v", r.sql, err)
	}
}

func itoa(n uint32) string { return strconv.FormatUint(uint64(n), 10) }

// reset restores the initial rows and marks of a guarded demo database.
func (d *database) reset() {
	d.t.Helper()
	d.exec(`
		begin;
		select count(fence.enter('invoices/' || id, 999999999999999)) from (
			select id from invoices union select invoice from lines union select id from parts union values ('A'), ('B'), ('C')) x;
		delete from invoices; delete from lines; delete from parts; delete from customers;` + demoRows + `
		set constraints all immediate;
		alter table fence.high_water disable trigger user;
		truncate fence.high_water;
		alter table fence.high_water enable always trigger fence_never_lower;
		alter table fence.high_water enable always trigger fence_never_empty;
		alter table fence.high_water enable always trigger fence_only_ours;
		alter table fence.high_water enable always trigger fence_flush;
		alter table fence.settings disable trigger user;
		update fence.settings set least = 0;
		alter table fence.settings enable always trigger fence_never_lower;
		alter table fence.settings enable always trigger fence_never_empty;
		alter table fence.settings enable always trigger fence_only_ours;
		alter table fence.settings enable always trigger fence_flush;
		commit`)
}

func (d *database) install(t testing.TB, o postgres.InstallOptions) postgres.Inspection {
	t.Helper()
	r, err := postgres.Install(context.Background(), d.admin, o)
	testkit.Must(t, err)
	return r
}

// finds reports whether an inspection has a finding.
func finds(r postgres.Inspection, effect fence.Effect, subject, text string) bool {
	return slices.ContainsFunc(r.Findings, func(f fence.Finding) bool {
		return f.Effect == effect && f.Subject == subject && strings.Contains(f.Text, text)
	})
}

// until waits for a query to give a value.
func (d *database) until(query, want string) {
	d.t.Helper()
	testkit.Eventually(d.t, query+" to return "+want, func() error {
		if got := d.text(query); got != want {
			return fmt.Errorf("it returns %q", got)
		}
		return nil
	})
}

var wantText = guardtest.WantText

// fenceCommand runs highwater fence, which must succeed, and returns its output.
func fenceCommand(t testing.TB, binary string, args ...string) string {
	t.Helper()
	return guardtest.Fence(t, binary, nil, args...)
}

// writeFile returns the path of a temporary file with the given contents.
func writeFile(t testing.TB, contents string) string {
	file := filepath.Join(t.TempDir(), "input")
	testkit.Must(t, os.WriteFile(file, []byte(contents), 0o600))
	return file
}
