// Package pgtest runs an installed PostgreSQL server for tests: the one whose initdb is on PATH, or else Debian's
// newest. Each server has its own directory, and exits if the test binary crashes. Connections through its Unix socket
// need no password.
package pgtest

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/daemon"
)

// Server is one server. Its methods fail the test they are given.
type Server struct {
	bin    string
	home   daemon.Home
	port   int  // names the Unix socket
	tcp    bool // whether the server also listens on 127.0.0.1:port
	config []string

	once sync.Once
	err  error // the result of create and start

	process *daemon.Process
	next    atomic.Int64
}

// New returns a server for the tests of a package, which starts when a test first needs it. It listens only on a Unix
// socket. config holds settings of the form name=value. TestMain must call [Server.Close].
func New(config ...string) *Server { return &Server{bin: binaries(), port: 5432, config: config} }

// Start returns a server for the length of one test. It also listens on TCP; see [Server.TCPURL].
func Start(t testing.TB, config ...string) *Server {
	t.Helper()
	s := New(config...)
	s.port, s.tcp = testkit.FreePort(t), true
	t.Cleanup(s.Close)
	s.need(t)
	return s
}

// Main runs the tests of a package with a [New] server.
func Main(m *testing.M, server **Server, config ...string) {
	*server = New(config...)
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
	testkit.Requires(t, s.program("initdb"))
	s.once.Do(func() {
		if s.err = s.create(); s.err == nil {
			s.err = s.start()
		}
	})
	testkit.Must(t, s.err)
}

func (s *Server) create() (err error) {
	if s.home, err = daemon.NewHome("postgres"); err != nil {
		return err
	}
	if err := os.WriteFile(s.home.Path("password"), []byte("secret"), 0o644); err != nil {
		return err
	}
	return s.home.Initialize(s.program("postgres"), "--pgdata", s.program("initdb"), "-U", "postgres", "--pwfile=password",
		"--auth-local=trust", "--auth-host=scram-sha-256", "-E", "UTF8", "--locale=C", "--no-sync")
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

func (s *Server) program(name string) string { return filepath.Join(s.bin, name) }

// Run runs one of PostgreSQL's own programs against the server and returns what
// it printed.
func (s *Server) Run(t testing.TB, name string, args ...string) string {
	t.Helper()
	return s.client(t, nil, name, args...)
}

// Feed runs one of PostgreSQL's programs, or sh, with a file as its standard input, and returns what it printed.
func (s *Server) Feed(t testing.TB, file string, command ...string) string {
	t.Helper()
	in, err := os.Open(file)
	testkit.Must(t, err)
	defer in.Close()
	return s.client(t, in, command[0], command[1:]...)
}

func (s *Server) client(t testing.TB, in io.Reader, name string, args ...string) string {
	t.Helper()
	s.need(t)
	cmd := s.home.Command(s.program(name), args...)
	if name == "sh" {
		cmd = exec.Command(name, args...)
	}
	cmd.Env = append(os.Environ(), "PATH="+s.bin+":"+os.Getenv("PATH"), "PGHOST="+s.home.Dir, fmt.Sprint("PGPORT=", s.port),
		"PGUSER=postgres", "LC_ALL=C")
	cmd.Stdin = in
	return testkit.Run(t, cmd)
}

// start starts the server without fsync, which only protects against a crash of the machine. Killing the server loses
// nothing. Every setting that affects plans or locks keeps its default, because another value would hide faults that
// users meet.
func (s *Server) start() error {
	args := []string{s.program("postgres"), "-D", s.home.Data(), "-k", s.home.Dir, "-p", strconv.Itoa(s.port),
		"-c", "listen_addresses=", "-c", "fsync=off",
		"-c", "max_prepared_transactions=10", "-c", "wal_level=logical",
		"-c", "checkpoint_timeout=1h", "-c", "max_wal_size=4GB", "-c", "wal_init_zero=off",
		// Parallel replication tests would otherwise queue for workers, which start only every 5 s.
		"-c", "wal_retrieve_retry_interval=100ms", "-c", "max_logical_replication_workers=12",
		"-c", "max_worker_processes=16", "-c", "max_replication_slots=20"}
	if s.tcp {
		args = append(args, "-h", "127.0.0.1")
	}
	for _, c := range s.config {
		args = append(args, "-c", c)
	}
	var err error
	s.process, err = s.home.Start("INT", ping(s.url("postgres", "postgres")), args...)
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
	testkit.Must(t, s.start())
}

// OfferTLS restarts the server with a self-signed certificate.
func (s *Server) OfferTLS(t testing.TB) {
	t.Helper()
	s.need(t)
	certificate, key, err := s.home.Certificate()
	testkit.Must(t, err)
	s.config = append(s.config, "ssl=on", "ssl_cert_file="+certificate, "ssl_key_file="+key)
	s.Restart(t)
}

// Crash kills all the server's processes with SIGKILL, and starts it again.
func (s *Server) Crash(t testing.TB) {
	t.Helper()
	s.need(t)
	testkit.Must(t, s.process.Kill(filepath.Join(s.home.Data(), "postmaster.pid")))
	// The killed server's children notice and exit. A new server refuses to start until the last child has released the
	// shared memory.
	testkit.Eventually(t, "PostgreSQL to start again", func() error {
		err := s.start()
		if err != nil {
			s.Stop()
		}
		return err
	})
}

// Standby starts a streaming replica of this server with further settings, for the length of a test. It listens on TCP
// if this server does.
func (s *Server) Standby(t testing.TB, config ...string) *Server {
	t.Helper()
	s.need(t)
	standby := New(slices.Concat(s.config, config)...)
	if s.tcp {
		standby.port, standby.tcp = testkit.FreePort(t), true
	}
	t.Cleanup(standby.Close)
	standby.once.Do(func() {
		var err error
		standby.home, err = daemon.NewHome("postgres")
		testkit.Must(t, err)
		s.Run(t, "pg_basebackup", "-D", standby.home.Data(), "-R", "-c", "fast", "--no-sync")
		testkit.Must(t, standby.start())
	})
	return standby
}

// Promote makes a standby a primary. It uses pg_ctl, because a query that called pg_promote could be cancelled by what
// the standby still has to replay from other tests.
func (s *Server) Promote(t testing.TB) {
	t.Helper()
	testkit.Must(t, s.home.Run(s.program("pg_ctl"), "promote", "-D", s.home.Data(), "--wait", "--timeout", "300"))
}

func (s *Server) url(role, database string) string {
	return fmt.Sprintf("host=%s port=%d user=%s dbname=%s sslmode=disable", s.home.Dir, s.port, role, database)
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
	defer admin.Close(context.Background())
	create := "create database " + name + " template " + template
	// From version 15, the default strategy also writes every page to the WAL.
	if admin.PgConn().ParameterStatus("server_version") >= "15" {
		create += " strategy file_copy"
	}
	s.exec(t, admin, create)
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

// Addr returns the TCP address of a server from [Start], or of its standby.
func (s *Server) Addr() string { return fmt.Sprint("127.0.0.1:", s.port) }

// TCPURL returns the superuser's URL for a database at [Server.Addr], which includes a password.
func (s *Server) TCPURL(database string) string {
	return "postgres://postgres:secret@" + s.Addr() + "/" + database
}

// Connect connects as a role; the connection is closed when the test ends.
func (s *Server) Connect(t testing.TB, role, database string) *pgx.Conn {
	t.Helper()
	s.need(t)
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience)
	defer cancel()
	conn, err := pgx.Connect(ctx, s.url(role, database))
	testkit.Must(t, err)
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}
