//go:build slow

package conversations

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/s3test"
)

const tools = "/var/cache/highwater" // see scripts/install-test-tools

func init() {
	services["nginx"] = func(t *testing.T, s *site) *service {
		return s.startGateway(t, retiring, "nginx.conf", "/usr/sbin/nginx", "-p", ".", "-e", "stderr", "-c", "nginx.conf")
	}
	services["Caddy"] = func(t *testing.T, s *site) *service {
		return s.startGateway(t, 0, "Caddyfile", "caddy", "run")
	}
	services["Node.js, HTTP 1.1"] = func(t *testing.T, s *site) *service { return s.startNode(t, duplex) }
	services["Node.js, HTTP 2"] = func(t *testing.T, s *site) *service { return s.startNode(t, duplex|http2, s.cert, s.key) }
	services["MinIO"] = func(t *testing.T, s *site) *service {
		dir, addr := t.TempDir(), testkit.FreeAddr(t)
		must(t, os.MkdirAll(dir+"/.minio/certs", 0o700))
		must(t, os.Symlink(s.cert, dir+"/.minio/certs/public.crt"))
		must(t, os.Symlink(s.key, dir+"/.minio/certs/private.key"))
		cmd := exec.Command(tools+"/s3/bin/minio", "server", "--address", addr, "objects")
		cmd.Env = []string{"MINIO_ROOT_USER=" + s3test.AccessKey, "MINIO_ROOT_PASSWORD=" + s3test.SecretKey,
			"MINIO_UPDATE=off", "MINIO_BROWSER=off"}
		return s.startProgram(t, cmd, dir, "https://"+addr, store|impatient)
	}
	services["Versity"] = func(t *testing.T, s *site) *service {
		server := s3test.Start(t)
		server.Bucket(t, bucket)
		return s.newService(t, "http://"+server.Endpoint, store|patient)
	}
}

// startProgram returns when the program has created the bucket, which other services take for an object.
func (s *site) startProgram(t *testing.T, cmd *exec.Cmd, dir, address string, a ability) *service {
	testkit.Requires(t, cmd.Args[0])
	cmd.Dir, cmd.Env = dir, append(cmd.Env, "HOME="+dir)
	service := s.newService(t, address, a)
	testkit.Start(t, cmd).Await(t, "the service to respond", func() bool {
		r, err := http.NewRequest("PUT", address+"/"+bucket, nil)
		must(t, err)
		resp, err := service.direct.RoundTrip(s3test.Encodings["unsigned"](credentials, r, nil))
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
	return service
}

// startGateway puts a program with HTTP/2 in front of the Go service.
func (s *site) startGateway(t *testing.T, a ability, config, program string, args ...string) *service {
	dir, addr, behind := t.TempDir(), testkit.FreeAddr(t), s.startGo(t, 0)
	template, err := os.ReadFile("testdata/" + config)
	must(t, err)
	text := strings.NewReplacer("LISTEN", addr, "SERVICE", behind.url.Host, "CERT", s.cert, "KEY", s.key).Replace(string(template))
	must(t, os.WriteFile(filepath.Join(dir, config), []byte(text), 0o600))
	service := s.startProgram(t, exec.Command(program, args...), dir, "https://"+addr, a|scripted|http2)
	service.handler = behind.handler
	return service
}

func (s *site) startNode(t *testing.T, a ability, tlsFiles ...string) *service {
	script, err := filepath.Abs("testdata/service.mjs")
	must(t, err)
	addr, scheme := testkit.FreeAddr(t), "http://"
	if tlsFiles != nil {
		scheme = "https://"
	}
	cmd := exec.Command("node", append([]string{script, addr}, tlsFiles...)...)
	return s.startProgram(t, cmd, t.TempDir(), scheme+addr, a)
}
