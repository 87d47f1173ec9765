// Package pgtest runs an installed PostgreSQL server for the tests of one package. The server has its own directory,
// listens only on a Unix socket, and exits if the test binary crashes.
package pgtest

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/internal/testkit/daemon"
)

// long limits the wait for an expected event.
const long = 30 * time.Second

// Server is one server. Its methods fail the test they are given.
type Server struct {
	bin, dir string
	why      string // why no server is available
	attr     *syscall.SysProcAttr
	config   []string

	process *daemon.Process
	next    atomic.Int64
}

// Main runs a package's tests with a server. Under -short there is none, and tests that use it are skipped.
//
//	func TestMain(m *testing.M) { pgtest.Main(m, &server) }
func Main(m *testing.M, server **Server, config ...string) {
	flag.Parse()
	s, err := create(config)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	*server = s
	code := m.Run()
	s.Stop()
	if s.dir != "" {
		os.RemoveAll(s.dir)
	}
	os.Exit(code)
}

func create(config []string) (*Server, error) {
	s := &Server{config: config}
	if testing.Short() {
		return s, nil
	}
	if s.bin = binaries(); s.bin == "" {
		s.why = "no PostgreSQL server is installed: neither initdb on PATH nor /usr/lib/postgresql/*/bin"
		return s, nil
	}
	var err error
	// Not the test's own directory: a socket's path has at most 107 bytes.
	if s.dir, err = os.MkdirTemp("", "hwpg"); err != nil {
		return nil, err
	}
	if s.attr, err = daemon.Unprivileged(s.dir, "postgres"); err != nil {
		return nil, err
	}
	if err := s.run("initdb", "-D", s.data(), "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync"); err != nil {
		return nil, err
	}
	return s, s.start()
}

// binaries returns the directory of the newest installed server, or "".
func binaries() string {
	if path, err := exec.LookPath("initdb"); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil {
			return filepath.Dir(path)
		}
	}
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	version := func(path string) int {
		n, _ := strconv.Atoi(filepath.Base(filepath.Dir(filepath.Dir(path))))
		return n
	}
	slices.SortFunc(found, func(a, b string) int { return version(a) - version(b) })
	if len(found) == 0 {
		return ""
	}
	return filepath.Dir(found[len(found)-1])
}

func (s *Server) data() string { return filepath.Join(s.dir, "data") }

func (s *Server) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, name), args...)
	cmd.Dir = s.dir
	cmd.SysProcAttr = s.attr
	return cmd
}

func (s *Server) run(name string, args ...string) error {
	out, err := s.command(name, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, out)
	}
	return nil
}

// Run runs one of PostgreSQL's own programs against the server and returns what
// it printed.
func (s *Server) Run(t testing.TB, name string, args ...string) string {
	t.Helper()
	return s.client(t, nil, name, args...)
}

// Feed runs a program, or sh, with a file as its standard input.
func (s *Server) Feed(t testing.TB, file string, command ...string) string {
	t.Helper()
	in, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	return s.client(t, in, command[0], command[1:]...)
}

func (s *Server) client(t testing.TB, in io.Reader, name string, args ...string) string {
	t.Helper()
	s.need(t)
	cmd := s.command(name, args...)
	if name == "sh" {
		cmd = exec.Command(name, args...)
	}
	cmd.Env = append(os.Environ(), "PATH="+s.bin+":"+os.Getenv("PATH"), "PGHOST="+s.dir, "PGPORT=5432", "PGUSER=postgres", "LC_ALL=C")
	cmd.Stdin = in
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s%s", name, args, err, out, &stderr)
	}
	return string(out)
}

// start starts the server without fsync, which only protects against a crash of the machine. Killing the server loses
// nothing.
func (s *Server) start() error {
	args := []string{filepath.Join(s.bin, "postgres"), "-D", s.data(), "-k", s.dir, "-c", "listen_addresses=", "-c", "fsync=off",
		"-c", "max_prepared_transactions=10", "-c", "wal_level=logical", "-c", "deadlock_timeout=50ms",
		"-c", "checkpoint_timeout=1h", "-c", "max_wal_size=4GB", "-c", "max_connections=150",
		// Parallel replication tests would otherwise queue for workers, which start only every 5 s.
		"-c", "wal_retrieve_retry_interval=100ms", "-c", "max_logical_replication_workers=12",
		"-c", "max_worker_processes=16", "-c", "max_replication_slots=20"}
	for _, c := range s.config {
		args = append(args, "-c", c)
	}
	var err error
	s.process, err = daemon.Start(s.dir, s.attr, "INT", ping(s.url("postgres", "postgres")), args...)
	return err
}

func ping(url string) func(context.Context) error {
	return func(ctx context.Context) error {
		conn, err := pgx.Connect(ctx, url)
		if err != nil {
			return err
		}
		return conn.Close(ctx)
	}
}

// Stop shuts the server down cleanly, and rolls back open transactions.
func (s *Server) Stop() { s.process.Stop() }

// Restart shuts the server down cleanly and starts it again.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.need(t)
	s.Stop()
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
}

// Crash kills all the server's processes with SIGKILL, and starts it again.
func (s *Server) Crash(t testing.TB) {
	t.Helper()
	s.need(t)
	err := s.process.Kill(filepath.Join(s.data(), "postmaster.pid"))
	if err != nil {
		t.Fatal(err)
	}
	// Its children notice and exit. A new server refuses to start until the last one has released the shared memory.
	stop := time.Now().Add(long)
	for err = s.start(); err != nil && time.Now().Before(stop); err = s.start() {
		s.Stop()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Standby starts a replica of this server, for the length of a test.
func (s *Server) Standby(t testing.TB) *Server {
	t.Helper()
	s.need(t)
	dir, err := os.MkdirTemp(s.dir, "standby")
	if err != nil {
		t.Fatal(err)
	}
	if s.attr != nil {
		if err := os.Chown(dir, int(s.attr.Credential.Uid), int(s.attr.Credential.Gid)); err != nil {
			t.Fatal(err)
		}
	}
	standby := &Server{bin: s.bin, dir: dir, attr: s.attr, config: s.config}
	s.Run(t, "pg_basebackup", "-D", standby.data(), "-R", "-c", "fast", "--no-sync")
	if err := standby.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(standby.Stop)
	return standby
}

// Promote makes a standby a primary. A query that called pg_promote could be cancelled by what the standby still has to
// replay from other tests.
func (s *Server) Promote(t testing.TB) {
	t.Helper()
	if err := s.run("pg_ctl", "promote", "-D", s.data(), "--wait", "--timeout", "300"); err != nil {
		t.Fatal(err)
	}
}

// need skips a test that has no server, and fails it in CI.
func (s *Server) need(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("requires PostgreSQL")
	}
	if s.why != "" {
		absent(t, s.why)
	}
}

func absent(t testing.TB, why string) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatal(why)
	}
	t.Skip(why)
}

func (s *Server) url(role, database string) string {
	return fmt.Sprintf("host=%s port=5432 user=%s dbname=%s sslmode=disable", s.dir, role, database)
}

// Database creates a database for one test, as a copy of template if that is not empty, and returns its name. The
// database is never dropped, because that would cost a checkpoint.
func (s *Server) Database(t testing.TB, template string) string {
	t.Helper()
	s.need(t)
	name := fmt.Sprintf("test_%d", s.next.Add(1))
	if template == "" {
		template = "template1"
	}
	admin := s.Connect(t, "postgres", "postgres")
	s.exec(t, admin, "create database "+name+" template "+template)
	return name
}

func (s *Server) exec(t testing.TB, conn *pgx.Conn, sql string) {
	t.Helper()
	if _, err := conn.Exec(context.Background(), sql); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// URL returns the connection string for a role and a database.
func (s *Server) URL(t testing.TB, role, database string) string {
	s.need(t)
	return s.url(role, database)
}

// Connect connects as a role; the connection is closed when the test ends.
func (s *Server) Connect(t testing.TB, role, database string) *pgx.Conn {
	t.Helper()
	s.need(t)
	ctx, cancel := context.WithTimeout(context.Background(), long)
	defer cancel()
	conn, err := pgx.Connect(ctx, s.url(role, database))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}
