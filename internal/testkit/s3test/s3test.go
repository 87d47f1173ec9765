// Package s3test runs an S3 server for tests: Versity Gateway, on a temporary directory and a loopback port. It exits
// with the test process.
package s3test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	// Program is the server's executable, and Get the command that installs it.
	Program = "versitygw"
	Get     = "go install github.com/versity/versitygw/cmd/versitygw@v1.8.0"

	// AccessKey and SecretKey are the server's credentials.
	AccessKey = "fence-test"
	SecretKey = "fence-test-secret"

	// long limits the wait for the server to start.
	long = 30 * time.Second
)

// Server is one server.
type Server struct {
	// Endpoint is its host and port.
	Endpoint string

	program, dir string
	args         []string
	mu           sync.Mutex
	cmd          *exec.Cmd
}

// Start runs a server until the end of the test. args are options of its posix backend.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	if testing.Short() {
		t.Skip("requires " + Program)
	}
	program, err := find()
	if err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	s := &Server{program: program, dir: t.TempDir(), args: args}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.Endpoint = l.Addr().String()
	l.Close()
	t.Cleanup(s.Kill)
	if err := s.run(); err != nil {
		t.Fatal(err)
	}
	return s
}

// find also searches the directories of go install.
func find() (string, error) {
	if path, err := exec.LookPath(Program); err == nil {
		return path, nil
	}
	for _, name := range []string{"GOBIN", "GOPATH"} {
		out, err := exec.Command("go", "env", name).Output()
		if err != nil {
			continue
		}
		path := filepath.Join(string(out[:max(0, len(out)-1)]), map[string]string{"GOPATH": "bin"}[name], Program)
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is not installed: %s", Program, Get)
}

func (s *Server) run() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cmd = exec.Command(s.program, "--access", AccessKey, "--secret", SecretKey, "--port", s.Endpoint,
		"--quiet", "--health", "/health", "posix")
	s.cmd.Args = append(append(s.cmd.Args, s.args...), s.dir)
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := s.cmd.Start(); err != nil {
		return err
	}
	deadline := time.Now().Add(long)
	for {
		resp, err := http.Get("http://" + s.Endpoint + "/health")
		if err == nil {
			resp.Body.Close()
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%s does not respond: %w", Program, err)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Kill sends SIGKILL to the server and waits for it to exit.
func (s *Server) Kill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cmd != nil {
		s.cmd.Process.Kill()
		s.cmd.Wait()
		s.cmd = nil
	}
}

// Restart kills the server and starts it again with its data.
func (s *Server) Restart(context.Context) error {
	s.Kill()
	return s.run()
}

// Client returns a client of the server.
func (s *Server) Client(t testing.TB) *minio.Client { return s.ClientThrough(t, nil) }

// ClientThrough returns a client that uses a transport, or the default one if that is nil.
func (s *Server) ClientThrough(t testing.TB, transport http.RoundTripper) *minio.Client {
	t.Helper()
	c, err := minio.New(s.Endpoint, &minio.Options{
		Creds: credentials.NewStaticV4(AccessKey, SecretKey, ""), Region: "us-east-1", Transport: transport,
	})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Bucket creates a bucket.
func (s *Server) Bucket(t testing.TB, name string) {
	t.Helper()
	if err := s.Client(t).MakeBucket(t.Context(), name, minio.MakeBucketOptions{}); err != nil {
		t.Fatal(err)
	}
}
