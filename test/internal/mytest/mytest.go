// Package mytest runs a server for tests: MySQL if its mysqld is first on PATH, or else MariaDB. Each server has its
// own directory, listens only on a Unix socket, and exits if the test binary crashes.
package mytest

import (
	"cmp"
	"context"
	"database/sql"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/daemon"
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
	home    daemon.Home
	options []string

	once sync.Once
	err  error // the result of create

	process *daemon.Process
	next    atomic.Int64
}

// New returns a server for the tests of a package, which starts when a test first needs it. options are further
// arguments of the server. TestMain must call [Server.Close].
func New(options ...string) *Server {
	s := &Server{kind: mariaDB, options: options}
	// MariaDB installs mysqld as a link to its own server.
	if path, err := filepath.EvalSymlinks(locate(mySQL.server)); err == nil && filepath.Base(path) == mySQL.server {
		s.kind = mySQL
	}
	return s
}

// locate returns the path of a server's executable, or "". Debian installs it outside an ordinary user's PATH.
func locate(server string) string {
	path, err := exec.LookPath(server)
	if err != nil {
		path, _ = exec.LookPath("/usr/sbin/" + server)
	}
	return path
}

// Start returns a server for the length of one test.
func Start(t testing.TB, options ...string) *Server {
	t.Helper()
	s := New(options...)
	t.Cleanup(s.Close)
	s.need(t)
	return s
}

// Main runs the tests of a package with a [New] server. For benchmarks, that server syncs its commits.
func Main(m *testing.M, server **Server) {
	flag.Parse()
	var options []string
	if flag.Lookup("test.bench").Value.String() != "" {
		options = []string{"--innodb-flush-log-at-trx-commit=1", "--innodb-flush-method=O_DIRECT", "--sync-binlog=1",
			"--loose-debug-no-sync=0"}
	}
	*server = New(options...)
	defer (*server).Close()
	m.Run()
}

// Close stops the server and deletes its data.
func (s *Server) Close() {
	s.Stop()
	s.home.Remove()
}

// need starts the server on first use. It skips the test under -short, or if no server is installed.
func (s *Server) need(t testing.TB) {
	t.Helper()
	testkit.Requires(t, cmp.Or(locate(s.server), s.server), s.client, s.dump)
	s.once.Do(func() { s.err = s.create() })
	testkit.Must(t, s.err)
}

func (s *Server) create() (err error) {
	if s.home, err = daemon.NewHome("mysql"); err != nil {
		return err
	}
	install := slices.Clone(s.install)
	install[0] = cmp.Or(locate(install[0]), install[0])
	if err := s.home.Initialize(locate(s.server), "--datadir", install...); err != nil {
		return err
	}
	os.Remove(filepath.Join(s.home.Data(), "auto.cnf")) // MySQL's identity, which each copy must generate for itself
	return s.start()
}

func (s *Server) pidFile() string { return s.home.Path("pid") }

// Socket is the path to connect to.
func (s *Server) Socket(t testing.TB) string {
	t.Helper()
	s.need(t)
	return s.socket()
}

func (s *Server) socket() string { return s.home.Path("socket") }

// start starts the server without fsync: tests kill the server, but not the machine.
func (s *Server) start() error {
	db, err := sql.Open("mysql", s.config("root", "").FormatDSN())
	if err != nil {
		return err
	}
	defer db.Close()
	ready := func(ctx context.Context) error { // Galera responds to a ping before it allows access to tables
		return db.QueryRowContext(ctx, "SELECT COUNT(*) FROM mysql.db").Scan(new(int))
	}
	s.process, err = s.home.Start("TERM", ready, slices.Concat([]string{
		locate(s.server), "--no-defaults", "--datadir=" + s.home.Data(), "--tmpdir=" + s.home.Dir, "--socket=" + s.socket(),
		"--pid-file=" + s.pidFile(), "--skip-networking",
		"--innodb-flush-log-at-trx-commit=2", "--innodb-flush-method=nosync",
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
	testkit.Must(t, s.start())
}

// OfferTLS restarts the server with a self-signed certificate.
func (s *Server) OfferTLS(t testing.TB) {
	t.Helper()
	s.need(t)
	certificate, key, err := s.home.Certificate()
	testkit.Must(t, err)
	s.options = append(s.options, "--ssl-cert="+certificate, "--ssl-key="+key)
	s.Restart(t)
}

// Crash kills the server with SIGKILL and starts it again.
func (s *Server) Crash(t testing.TB) {
	t.Helper()
	s.need(t)
	testkit.Must(t, s.process.Kill(s.pidFile()))
	testkit.Must(t, s.start())
}

// MariaDB reports whether the server is MariaDB, as opposed to MySQL.
func (s *Server) MariaDB() bool { return s.client == mariaDB.client }

// Client returns the server's command-line client.
func (s *Server) Client() string { return s.client }

// Run runs the server's command-line client as root, with input on its stdin, and returns what the client printed.
func (s *Server) Run(t testing.TB, input string, args ...string) string {
	t.Helper()
	s.need(t)
	out, err := s.Try(input, args...)
	testkit.Must(t, err)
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
	// With GTIDs, the dump could be restored only on a server that never had any of its transactions.
	if !s.MariaDB() {
		args = append([]string{"--set-gtid-purged=OFF"}, args...)
	}
	out, err := s.try(s.dump, "", args)
	testkit.Must(t, err)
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

// Open returns a database handle on which a query without parameters may have several statements.
func (s *Server) Open(t testing.TB, account, database string) *sql.DB {
	t.Helper()
	c := s.Config(t, account, database)
	c.MultiStatements = true
	connector, err := mysql.NewConnector(c)
	testkit.Must(t, err)
	db := sql.OpenDB(connector)
	t.Cleanup(func() { db.Close() })
	return db
}

// Database creates a database for one test, and returns its name. The database is removed with the server.
func (s *Server) Database(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("test_%d", s.next.Add(1))
	if _, err := s.Open(t, "root", "").Exec("CREATE DATABASE " + name); err != nil {
		t.Fatal(err)
	}
	return name
}
