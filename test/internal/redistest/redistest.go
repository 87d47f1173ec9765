// Package redistest runs the installed Redis or Valkey server for tests, each with its own directory and port. The
// servers exit with the test process.
package redistest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/daemon"
)

// Durable are the settings that a guard needs.
var Durable = []string{"--appendonly", "yes", "--appendfsync", "always"}

// Server is one server, in the mode that its arguments give.
type Server struct {
	program, dir string
	port         int
	args         []string

	process *daemon.Process
}

// lastPort is the last port that was tried. A Redis Cluster node also listens on its port plus busOffset. Both ports
// are below the system's ephemeral ports.
var lastPort atomic.Int64

const busOffset = 10_000

func init() { lastPort.Store(10_000 + rand.Int64N(busOffset-1000)) }

// Start runs a server until the test ends. args are further arguments of redis-server. Without Durable, a crash loses
// all data.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	program := "redis-server"
	if _, err := exec.LookPath(program); err != nil {
		program = "valkey-server"
	}
	testkit.Requires(t, program)
	s := &Server{program: program, dir: t.TempDir(), args: args}
	testkit.Must(t, os.WriteFile(s.configFile(), nil, 0o600))
	// Use SIGKILL, because a server ignores SIGTERM while it writes its first append-only file.
	t.Cleanup(func() { s.Kill(t) })
	for range 1000 {
		s.port = int(lastPort.Add(1))
		if free(s.port) && free(s.port+busOffset) {
			s.start(t)
			return s
		}
	}
	t.Fatal("no free port")
	return nil
}

// configFile returns the path of the configuration file, which is empty at first. CONFIG REWRITE and a Sentinel require
// such a file.
func (s *Server) configFile() string { return filepath.Join(s.dir, "redis.conf") }

func free(port int) bool {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	if err != nil {
		return false
	}
	listener.Close()
	return true
}

func (s *Server) start(t testing.TB) {
	t.Helper()
	args := append([]string{
		s.program, s.configFile(), "--bind", "127.0.0.1", "--port", strconv.Itoa(s.port), "--dir", s.dir,
		"--pidfile", filepath.Join(s.dir, "pid"), "--save", "", "--daemonize", "no",
	}, s.args...)
	rdb := redis.NewClient(&redis.Options{Addr: s.Addr(), MaxRetries: -1})
	defer rdb.Close()
	ping := func(ctx context.Context) error {
		if err := rdb.Ping(ctx).Err(); err != nil && !strings.HasPrefix(err.Error(), "NOAUTH") {
			return err
		}
		return nil
	}
	var err error
	if s.process, err = (daemon.Home{Dir: s.dir}).Start("TERM", ping, args...); err != nil {
		t.Fatal(err)
	}
}

// Addr returns the server's host and port.
func (s *Server) Addr() string { return fmt.Sprintf("127.0.0.1:%d", s.port) }

// Dir returns the server's data directory.
func (s *Server) Dir() string { return s.dir }

// Client returns a client that never retries, and is closed when the test ends.
func (s *Server) Client(t testing.TB) *redis.Client {
	rdb := redis.NewClient(&redis.Options{Addr: s.Addr(), MaxRetries: -1})
	t.Cleanup(func() { rdb.Close() })
	return rdb
}

// Restart shuts the server down and starts it again.
func (s *Server) Restart(t testing.TB) {
	t.Helper()
	s.process.Stop()
	s.start(t)
}

// Crash kills the server with SIGKILL and starts it again.
func (s *Server) Crash(t testing.TB) {
	t.Helper()
	s.Kill(t)
	s.start(t)
}

// Kill kills the server with SIGKILL.
func (s *Server) Kill(t testing.TB) {
	t.Helper()
	testkit.Must(t, s.process.Kill(filepath.Join(s.dir, "pid")))
}

// Await waits until a command's reply contains text.
func Await(t testing.TB, rdb *redis.Client, command, text string) {
	t.Helper()
	var args []any
	for word := range strings.FieldsSeq(command) {
		args = append(args, word)
	}
	testkit.Eventually(t, fmt.Sprintf("%s to reply with %q", command, text), func() error {
		got, err := rdb.Do(context.Background(), args...).Text()
		if !strings.Contains(got, text) {
			return fmt.Errorf("the reply is %q, %v", got, err)
		}
		return nil
	})
}
