package buckets

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/textfile"
)

const (
	page      = "docs/guards/s3.md"
	tools     = "/var/cache/highwater" // see scripts/install-test-tools
	authority = "--authority https://n1:8400,https://n2:8400,https://n3:8400"
	tlsFlags  = "--tls-cert proxy-certs/proxy.crt --tls-key proxy-certs/proxy.key"
)

// site has what the page assumes: a cluster, MinIO with a bucket and a user, and configured tools.
type site struct {
	dir, endpoint string
	env           []string
	admin         *minio.Client
}

func newSite(t testing.TB) *site {
	testkit.Requires(t, tools+"/s3/bin/minio")
	dir, endpoint := t.TempDir(), clustertest.Single(t)
	s := &site{dir: dir, endpoint: endpoint, env: []string{ // nothing else is inherited, such as the user's credentials or proxy
		"PATH=" + filepath.Dir(testbin.Current(t)) + ":" + tools + "/s3/bin:" + os.Getenv("PATH"),
		"HOME=" + dir, "LANG=C.UTF-8", "SSL_CERT_FILE=" + dir + "/certs/ca.crt",
		"HIGHWATER_ENDPOINTS=" + endpoint,
		"HIGHWATER_QUARANTINE=100ms",  // or each new proxy would wait for a minute
		"HIGHWATER_NO_AUTHORITY=true", // for the tests that remove --authority
		"AWS_EC2_METADATA_DISABLED=true", "AWS_REGION=us-east-1",
		"AWS_ACCESS_KEY_ID=exporter", "AWS_SECRET_ACCESS_KEY=exporter-secret",
		"MC_HOST_admin=https://root:root-secret@store:9000",
		"MC_HOST_job=http://exporter:exporter-secret@store:9000",
		"RCLONE_CONFIG_STORE_TYPE=s3", "RCLONE_CONFIG_STORE_PROVIDER=Minio", "RCLONE_CONFIG_STORE_ENV_AUTH=true",
	}}
	s.run(t, `highwater cert init; highwater cert node --id store --host store
		mkdir -p .minio/certs; cp certs/store.crt .minio/certs/public.crt; cp certs/store.key .minio/certs/private.key`)
	s.run(t, testkit.BlockWith(t, "docs/guards/http.md", "sh", "proxy-certs"))
	store := s.start(t, "MINIO_ROOT_USER=root MINIO_ROOT_PASSWORD=root-secret MINIO_UPDATE=off MINIO_BROWSER=off "+
		"exec minio server --address 127.0.0.1:9000 data")
	roots, err := textfile.CertPool(dir + "/certs/ca.crt")
	must(t, err)
	s.admin, err = minio.New("store:9000", &minio.Options{
		Creds: credentials.NewStaticV4("root", "root-secret", ""), Region: "us-east-1", Secure: true,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}},
	})
	must(t, err)
	store.Await(t, "MinIO to create the bucket and the user", func() bool {
		return s.command("mc mb --ignore-existing admin/exports; mc admin user add admin exporter exporter-secret").Run() == nil
	})
	s.run(t, "mc admin policy attach admin readwrite --user exporter")
	return s
}

// newGuardedSite also has the page's policy.
func newGuardedSite(t testing.TB) *site {
	s := newSite(t)
	s.run(t, testkit.BlockWith(t, page, "sh", "policy create"))
	return s
}

// startProxy runs the page's command with further flags. edits are pairs of old and new text.
func (s *site) startProxy(t testing.TB, flags string, edits ...string) *testkit.Process {
	edits = append(edits, authority, "--authority $HIGHWATER_ENDPOINTS", "marks", t.TempDir(),
		"highwater fence proxy", "exec highwater fence proxy "+flags)
	proxy := s.start(t, strings.NewReplacer(edits...).Replace(testkit.BlockWith(t, page, "sh", "fence proxy")))
	proxy.AwaitOutput(t, "guarding", 1)
	return proxy
}

func (s *site) command(script string) *exec.Cmd {
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir, cmd.Env = s.dir, s.env
	return cmd
}

func (s *site) start(t testing.TB, script string) *testkit.Process {
	return testkit.Start(t, testkit.Pausable(s.command(script)))
}

func (s *site) run(t testing.TB, script string) string {
	t.Helper()
	return strings.TrimSpace(testkit.Run(t, s.command(script)))
}

// fails runs a script that must fail, and print want.
func (s *site) fails(t testing.TB, want, script string) {
	t.Helper()
	if out, err := s.command(script).CombinedOutput(); err == nil || !bytes.Contains(out, []byte(want)) {
		t.Errorf("%s\nreturned %v, want a failure with %q:\n%s", script, err, want, testkit.Tail(string(out)))
	}
}

func (s *site) write(t testing.TB, name string, content []byte) {
	path := filepath.Join(s.dir, name)
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, content, 0o600))
}

// generate fills a directory with random files of the given sizes, and returns their contents.
func (s *site) generate(t testing.TB, dir string, sizes map[string]int) map[string][]byte {
	must(t, os.RemoveAll(filepath.Join(s.dir, dir)))
	files := map[string][]byte{}
	for name, size := range sizes {
		files[name] = make([]byte, size)
		rand.Read(files[name])
		s.write(t, dir+"/"+name, files[name])
	}
	return files
}

func (s *site) emptyBucket(t testing.TB) { s.run(t, "mc rm --recursive --force admin/exports") }

// wantObjects checks the prefix of the page's job.
func (s *site) wantObjects(t testing.TB, objects map[string][]byte) {
	t.Helper()
	for key, want := range objects {
		object, err := s.admin.GetObject(t.Context(), "exports", "daily/"+key, minio.GetObjectOptions{})
		must(t, err)
		if got, err := io.ReadAll(object); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%q has %d bytes (%v) that differ from the holder's %d", key, len(got), err, len(want))
		}
		object.Close()
	}
}
