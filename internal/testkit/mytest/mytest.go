// Package mytest runs the installed MariaDB or MySQL server for the tests of one package. The server has its own
// directory, listens only on a Unix socket, and exits if the test binary crashes.
package mytest

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/internal/testkit/daemon"
)

// kind describes MariaDB or MySQL: its programs and its specific options.
type kind struct {
	server, client, dump string
	install, options     []string
}

var (
	mariaDB = kind{"mariadbd", "mariadb", "mariadb-dump",
		[]string{"mariadb-install-db", "--no-defaults", "--auth-root-authentication-method=normal", "--skip-test-db",
			"--force", "--innodb-log-file-size=16M"},
		[]string{"--debug-no-sync", "--innodb-log-file-size=16M"}}
	mySQL = kind{"mysqld", "mysql", "mysqldump",
		[]string{"mysqld", "--no-defaults", "--initialize-insecure", "--innodb-redo-log-capacity=16M"},
		[]string{"--sync-binlog=0", "--innodb-redo-log-capacity=16M", "--mysqlx=OFF", "--local-infile=1"}}
)

// Server is one server. Its methods fail the test they are given.
type Server struct {
	kind
	dir     string
	why     string // why no server is available
	attr    *syscall.SysProcAttr
	options []string

	once sync.Once
	err  error // from create

	process *daemon.Process
	next    atomic.Int64
}

// Main runs the tests of a package with a server, which starts when a test first needs it:
// func TestMain(m *testing.M) { mytest.Main(m, &server) }
func Main(m *testing.M, server **Server) {
	s := find()
	*server = s
	code := m.Run()
	s.end()
	os.Exit(code)
}

// Start returns a server for the length of one test.
func Start(t testing.TB) *Server {
	s := find()
	t.Cleanup(s.end)
	return s
}

func (s *Server) end() {
	s.Stop()
	if s.dir != "" {
		os.RemoveAll(s.dir)
	}
}

// find returns a server of the installed kind, not yet started.
func find(options ...string) *Server {
	s := &Server{kind: mariaDB, options: options}
	if _, err := exec.LookPath(s.server); err != nil {
		s.kind = mySQL
	}
	for _, program := range []string{s.server, s.install[0], s.client, s.dump} {
		if _, err := exec.LookPath(program); err != nil {
			s.why = "no MariaDB or MySQL server is installed: " + program + " is not on PATH"
		}
	}
	return s
}

// create starts the server on a copy of a pristine data directory. If there is none it creates one, which
// takes seconds.
func (s *Server) create(pristine string) (err error) {
	// Not the test's own directory: a socket's path has at most 107 bytes.
	if s.dir, err = os.MkdirTemp("", "hwmy"); err != nil {
		return err
	}
	if s.attr, err = daemon.Unprivileged(s.dir, "mysql"); err != nil {
		return err
	}
	if pristine == "" {
		pristine = s.pristine()
		if err := s.run(s.install[0], append(s.install[1:], "--datadir="+pristine)...); err != nil {
			return err
		}
		os.Remove(filepath.Join(pristine, "auto.cnf")) // MySQL's identity: each copy makes its own
	}
	if err := s.run("cp", "-a", pristine, s.data()); err != nil {
		return err
	}
	return s.start()
}

func (s *Server) run(program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.SysProcAttr = s.dir, s.attr
	cmd.Env = append(os.Environ(), "TMPDIR="+s.dir) // a server that starts removes the temporary tables that it finds
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return nil
}

func (s *Server) data() string     { return filepath.Join(s.dir, "data") }
func (s *Server) pristine() string { return filepath.Join(s.dir, "pristine") }
func (s *Server) pidFile() string  { return filepath.Join(s.dir, "pid") }

// Socket is the path to connect to.
func (s *Server) Socket(t testing.TB) string {
	t.Helper()
	s.need(t)
	return s.socket()
}

func (s *Server) socket() string { return filepath.Join(s.dir, "socket") }

// start starts the server without fsync: tests kill the server, but not the machine.
func (s *Server) start() error {
	db, err := sql.Open("mysql", s.config("root", "").FormatDSN())
	if err != nil {
		return err
	}
	defer db.Close()
	s.process, err = daemon.Start(s.dir, s.attr, "TERM", db.PingContext, slices.Concat([]string{
		s.server, "--no-defaults", "--datadir=" + s.data(), "--tmpdir=" + s.dir, "--socket=" + s.socket(),
		"--pid-file=" + s.pidFile(), "--skip-networking",
		"--innodb-flush-log-at-trx-commit=2", "--innodb-flush-method=nosync", "--innodb-buffer-pool-size=64M",
		"--max-connections=200"}, s.kind.options, s.options)...)
	return err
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

// Crash kills the server with SIGKILL and starts it again.
func (s *Server) Crash(t testing.TB) {
	t.Helper()
	s.need(t)
	if err := s.process.Kill(s.pidFile()); err != nil {
		t.Fatal(err)
	}
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
}

// Another starts a second, empty server for the length of a test.
func (s *Server) Another(t testing.TB, options ...string) *Server {
	t.Helper()
	s.need(t)
	other := find(options...)
	other.once.Do(func() { other.err = other.create(s.pristine()) })
	if err := other.err; err != nil {
		t.Fatal(err)
	}
	t.Cleanup(other.end)
	return other
}

// need starts the server. If none is installed it skips the test, or fails it in CI.
func (s *Server) need(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a MariaDB or MySQL server")
	}
	if s.why == "" {
		if s.once.Do(func() { s.err = s.create("") }); s.err != nil {
			t.Fatal(s.err)
		}
		return
	}
	if os.Getenv("CI") != "" {
		t.Fatal(s.why)
	}
	t.Skip(s.why)
}

// MariaDB reports whether the server is MariaDB, as opposed to MySQL.
func (s *Server) MariaDB() bool { return s.client == mariaDB.client }

// Client returns the server's command-line client.
func (s *Server) Client() string { return s.client }

// Run runs the server's own client as root, with text as its input, and returns what it
// printed.
func (s *Server) Run(t testing.TB, input string, args ...string) string {
	t.Helper()
	s.need(t)
	out, err := s.Try(input, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Try is like Run, but returns the client's message as an error.
func (s *Server) Try(input string, args ...string) (string, error) {
	return s.try(s.client, input, args)
}

// Dump returns the output of the server's dump program.
func (s *Server) Dump(t testing.TB, args ...string) string {
	t.Helper()
	s.need(t)
	if !s.MariaDB() { // or it could be restored only on a server that never had one of its transactions
		args = append([]string{"--set-gtid-purged=OFF"}, args...)
	}
	out, err := s.try(s.dump, "", args)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (s *Server) try(program, input string, args []string) (string, error) {
	cmd := exec.Command(program, append([]string{"--no-defaults", "--socket=" + s.socket(), "--user=root"}, args...)...)
	cmd.Stdin = strings.NewReader(input)
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s %v: %w: %s", program, args, err, stderr.String())
	}
	return stdout.String(), nil
}

func (s *Server) config(account, database string) *mysql.Config {
	c := mysql.NewConfig()
	c.User, c.Net, c.Addr, c.DBName = account, "unix", s.socket(), database
	c.Logger = &mysql.NopLogger{} // restarts break connections on purpose
	return c
}

// Config returns the settings for connecting to a database.
func (s *Server) Config(t testing.TB, account, database string) *mysql.Config {
	t.Helper()
	s.need(t)
	return s.config(account, database)
}

// Open returns a handle that runs several statements at once where they have no
// parameters.
func (s *Server) Open(t testing.TB, account, database string) *sql.DB {
	t.Helper()
	c := s.Config(t, account, database)
	c.MultiStatements = true
	connector, err := mysql.NewConnector(c)
	if err != nil {
		t.Fatal(err)
	}
	db := sql.OpenDB(connector)
	t.Cleanup(func() { db.Close() })
	return db
}

// Database creates a database for one test, and returns its name. It is removed with the server.
func (s *Server) Database(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("test_%d", s.next.Add(1))
	if _, err := s.Open(t, "root", "").Exec("CREATE DATABASE " + name); err != nil {
		t.Fatal(err)
	}
	return name
}
