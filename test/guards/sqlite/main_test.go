package sqlite_test

import (
	"bytes"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
)

// demo is what most tests write to.
const demo = `
	create table customers (id text primary key);
	create table invoices (id text primary key, amount int, customer text references customers on delete cascade on update cascade, number int unique);
	create table lines (invoice text not null, n int not null, v int, primary key (invoice, n)) without rowid;
	create table plain (id text primary key, amount int);
	insert into customers values ('c1'), ('c2');
	insert into invoices values ('A', 0, 'c1', 1), ('B', 0, 'c1', 2), ('C', 0, 'c2', 3);
	insert into lines values ('A', 1, 0), ('A', 2, 0);
	insert into plain values ('A', 0);`

var guards = []sqlite.InstallOptions{
	{Table: "invoices", Resource: "'invoices/' || id"},
	{Table: "lines", Resource: "'invoices/' || invoice"},
}

// modes are the journal modes under test.
var modes = []string{"delete", "wal"}

// database is one test's own file.
type database struct {
	t    testing.TB
	file string
	db   *sql.DB
}

// unguarded and guarded return copies of the demo database, without and with guards. Creating one is slow.
func unguarded(t testing.TB, mode string) *database { return open(t, place(t, made(t, mode)[0])) }
func guarded(t testing.TB, mode string) *database   { return open(t, place(t, made(t, mode)[1])) }

// place writes a database to a private directory.
func place(t testing.TB, content []byte) string {
	t.Helper()
	dir := t.TempDir()
	testkit.Must(t, os.Chmod(dir, 0o700))
	file := filepath.Join(dir, "billing.db")
	testkit.Must(t, os.WriteFile(file, content, 0o600))
	return file
}

var templates = struct {
	sync.Mutex
	of map[string][2][]byte
}{of: map[string][2][]byte{}}

// made holds an unguarded and a guarded database.
func made(t testing.TB, mode string) [2][]byte {
	t.Helper()
	templates.Lock()
	defer templates.Unlock()
	if have, ok := templates.of[mode]; ok {
		return have
	}
	d := open(t, place(t, nil))
	d.ok("pragma journal_mode = " + mode + ";" + demo)
	var both [2][]byte
	for i := range both {
		// Closing the last connection leaves a single file.
		testkit.Must(t, d.db.Close())
		var err error
		if both[i], err = os.ReadFile(d.file); err != nil {
			t.Fatal(err)
		}
		d = open(t, d.file)
		for _, g := range guards {
			d.install(g)
		}
	}
	templates.of[mode] = both
	return both
}

func open(t testing.TB, file string) *database {
	t.Helper()
	db, err := sqlite.Open(file)
	testkit.Must(t, err)
	t.Cleanup(func() { db.Close() })
	return &database{t, file, db}
}

func (d *database) install(o sqlite.InstallOptions) sqlite.Inspection {
	d.t.Helper()
	r, err := sqlite.Install(d.t.Context(), d.db, o)
	testkit.Must(d.t, err)
	return r
}

func (d *database) verify() sqlite.Inspection {
	d.t.Helper()
	r, err := sqlite.Verify(d.t.Context(), d.db)
	testkit.Must(d.t, err)
	return r
}

// sound checks that the guard is intact, with no finding beyond its inherent limit.
func (d *database) sound() {
	d.t.Helper()
	if r := d.verify(); r.Level != fence.LevelWhilePrivileges || len(r.Findings) != 1 {
		d.t.Errorf("level %q, findings %v", r.Level, r.Findings)
	}
}

// broken checks for a finding that the guard is broken.
func (d *database) broken(subject, text string) {
	d.t.Helper()
	r := d.verify()
	if r.Level != fence.LevelNone || !slices.ContainsFunc(r.Findings, func(f fence.Finding) bool {
		return f.Effect == fence.Broken && f.Subject == subject && strings.Contains(f.Text, text)
	}) {
		d.t.Errorf("level %q, findings %v; want %s: %s", r.Level, r.Findings, subject, text)
	}
}

// lasting matches scripts that change their connection's state.
var lasting = regexp.MustCompile("(?i)pragma|attach|temp ")

// try runs statements on a shared connection, because opening one takes longer than most scripts.
func (d *database) try(script string) error {
	ctx := context.Background()
	conn, err := d.db.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err = conn.ExecContext(ctx, script); err != nil {
		conn.ExecContext(ctx, "rollback")
	}
	if lasting.MatchString(script) {
		conn.Raw(func(any) error { return driver.ErrBadConn })
	}
	return err
}

func (d *database) ok(script string) {
	d.t.Helper()
	if err := d.try(script); err != nil {
		d.t.Fatalf("%s: %v", script, err)
	}
}

// fails runs statements that must fail with a text.
func (d *database) fails(script, want string) {
	d.t.Helper()
	wantText(d.t, script, d.try(script), want)
}

func wantText(t testing.TB, script string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: %v, want %q", script, err, want)
	}
}

func (d *database) text(query string) string {
	d.t.Helper()
	var s sql.NullString
	if err := d.db.QueryRow(query).Scan(&s); err != nil {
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

func (d *database) wantMark(resource, want string) {
	d.t.Helper()
	d.want("select coalesce((select token || coalesce(' ' || holder, '') from fence_high_water where resource = '"+resource+"'), '')", want)
}

// state returns the contents of all tables.
func (d *database) state() string {
	d.t.Helper()
	return d.text(`select group_concat(row, '; ') from (
		select 'invoice ' || rowid || id || amount || customer || number as row from invoices union all
		select 'line ' || invoice || n || ':' || v from lines union all
		select 'mark ' || resource || token || coalesce(holder, '') from fence_high_water union all
		select 'claim ' || resource from fence_claim union all
		select 'least ' || least from fence_settings order by 1)`)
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

// claim returns the SQL that presents a token for an invoice.
func claim(token, id string) string {
	return "insert into fence_claim (resource, token) values ('invoices/" + id + "', " + token + "); "
}

const (
	begin = "begin immediate; "
	end   = "; delete from fence_claim; commit"
)

// cli runs sqlite3 with no settings but those given.
func cli(t testing.TB, file, script string) (string, error) {
	t.Helper()
	testkit.Requires(t, "sqlite3")
	cmd := exec.Command("sqlite3", "-batch", "-bail", file)
	cmd.Stdin = strings.NewReader(script)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	if err != nil {
		err = errors.New(stderr.String())
	}
	return strings.TrimSpace(stdout.String()), err
}

// foreign runs statements as a writer that uses no Highwater code.
func (d *database) foreign(script string) error {
	d.t.Helper()
	_, err := cli(d.t, d.file, ".timeout 3000\n"+fencesqlite.Settings+";\n"+script+";\n")
	return err
}

// writers are the two SQLite libraries that run every script: the linked one and the system's.
var writers = []struct {
	name string
	run  func(*database, string) error
}{
	{"driver", (*database).try},
	{"sqlite3", (*database).foreign},
}

// each runs a test with both journal modes and both writers, and crossed with every pair of them. The journal mode
// matters only when two writers meet.
func each(t *testing.T, test func(t *testing.T, d *database, run func(string) error)) {
	for i, mode := range modes {
		pair(t, mode, i, test)
	}
}

func crossed(t *testing.T, test func(t *testing.T, d *database, run func(string) error)) {
	for _, mode := range modes {
		for i := range writers {
			pair(t, mode, i, test)
		}
	}
}

func pair(t *testing.T, mode string, writer int, test func(t *testing.T, d *database, run func(string) error)) {
	w := writers[writer]
	t.Run(mode+"/"+w.name, func(t *testing.T) {
		if w.name == "sqlite3" {
			testkit.Requires(t, "sqlite3") // skip here: the test may first run it in another goroutine
		}
		t.Parallel()
		d := guarded(t, mode)
		test(t, d, func(script string) error { return w.run(d, script) })
	})
}
