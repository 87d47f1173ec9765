//go:build unix

// Package nginxtest puts nginx in front of nodes for the length of a test, with the manual's configuration.
package nginxtest

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"text/template"

	"github.com/highwater/highwater/internal/testkit"
)

// Start runs nginx in front of the http endpoints, and returns the endpoint that replaces them.
func Start(t testing.TB, endpoints ...string) string {
	t.Helper()
	program, err := exec.LookPath("nginx")
	if err != nil {
		program = "/usr/sbin/nginx" // /usr/sbin is not on the PATH of ordinary users
	}
	testkit.Requires(t, program)
	listen, nodes := testkit.FreeAddr(t), []string{}
	for _, endpoint := range endpoints {
		nodes = append(nodes, strings.TrimPrefix(endpoint, "http://"))
	}
	var config bytes.Buffer
	parsed := template.Must(template.ParseFiles(testkit.Path("client/testdata/nginx.conf")))
	testkit.Must(t, parsed.Execute(&config, map[string]any{"Nodes": nodes, "Listen": listen}))

	cmd := exec.Command(program, "-p", ".", "-e", "stderr", "-c", "nginx.conf")
	cmd.Dir = t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(cmd.Dir, "nginx.conf"), config.Bytes(), 0o600))
	p := testkit.Start(t, cmd)
	t.Cleanup(func() { // stop nginx with SIGTERM, because SIGKILL would leave its workers running
		p.Signal(t, syscall.SIGTERM)
		p.Wait(t)
	})
	p.Await(t, "nginx to listen", func() bool {
		conn, err := net.Dial("tcp", listen)
		return err == nil && conn.Close() == nil
	})
	return "http://" + listen + "/highwater"
}
