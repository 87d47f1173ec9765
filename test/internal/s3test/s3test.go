// Package s3test runs an S3 server for tests: Versity Gateway, on a temporary directory and a loopback port. The server
// exits with the test process.
package s3test

import (
	"cmp"
	"context"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/highwater/highwater/internal/testkit"
)

const (
	// AccessKey and SecretKey are the server's credentials.
	AccessKey = "fence-test"
	SecretKey = "fence-test-secret"
)

// Server is one server.
type Server struct {
	// Endpoint is the server's host and port.
	Endpoint string

	t            testing.TB
	program, dir string
	args         []string
	process      *testkit.Process
}

// Start runs a server until the end of the test. args are options of its posix backend.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	program := find()
	testkit.Requires(t, program)
	s := &Server{t: t, program: program, dir: t.TempDir(), args: args}
	s.Endpoint = testkit.FreeAddr(t)
	s.run()
	return s
}

// find returns the program versitygw from PATH, or else its path in the directory that go install writes to.
func find() string {
	const program = "versitygw"
	if _, err := exec.LookPath(program); err == nil {
		return program
	}
	out, _ := exec.Command("go", "env", "GOBIN", "GOPATH").Output()
	bin, path, _ := strings.Cut(string(out), "\n")
	return filepath.Join(cmp.Or(bin, filepath.Join(strings.TrimSpace(path), "bin")), program)
}

func (s *Server) run() {
	cmd := exec.Command(s.program, "--access", AccessKey, "--secret", SecretKey, "--port", s.Endpoint,
		"--quiet", "--health", "/health", "posix")
	cmd.Args = append(append(cmd.Args, s.args...), s.dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	s.process = testkit.Start(s.t, cmd)
	s.process.Await(s.t, "the S3 server to respond", func() bool {
		resp, err := http.Get("http://" + s.Endpoint + "/health")
		return err == nil && resp.Body.Close() == nil
	})
}

// Kill sends SIGKILL to the server, if it runs, and waits for it to exit.
func (s *Server) Kill() {
	_ = s.process.Cmd.Process.Kill()
	<-s.process.Done
}

// Restart kills the server and starts it again with its data.
func (s *Server) Restart(context.Context) error {
	s.Kill()
	s.run()
	return nil
}

// Client returns a client of the server.
func (s *Server) Client(t testing.TB) *minio.Client { return s.ClientThrough(t, nil) }

// ClientThrough returns a client that uses transport, or the default transport if transport is nil.
func (s *Server) ClientThrough(t testing.TB, transport http.RoundTripper) *minio.Client {
	t.Helper()
	c, err := minio.New(s.Endpoint, &minio.Options{
		Creds: credentials.NewStaticV4(AccessKey, SecretKey, ""), Region: region, Transport: transport,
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
