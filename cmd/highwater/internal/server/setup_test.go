package server

import (
	"crypto/x509"
	"encoding/json/v2"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/highwater/highwater/cmd/highwater/internal/certs"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/testkit"
)

var must = testkit.Must

const day = 24 * time.Hour

// newCA returns a directory with a CA that lasts 100 days, and for each ID a certificate that lasts 30.
func newCA(t *testing.T, ids ...string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	_, err := certs.NewCA(dir, 100)
	must(t, err)
	for _, id := range ids {
		reissue(t, dir, id, -day, 30*day)
	}
	return dir
}

// reissue gives a node on loopback a certificate that is valid in a period relative to now.
func reissue(t *testing.T, dir, id string, from, until time.Duration) {
	t.Helper()
	template := certs.Node(id, []string{"127.0.0.1"}, 0)
	template.NotBefore, template.NotAfter = time.Now().Add(from), time.Now().Add(until)
	install(t, dir, id, template)
}

// install creates or replaces NAME.crt and NAME.key.
func install(t *testing.T, dir, name string, template *x509.Certificate) {
	t.Helper()
	made, err := certs.Sign(dir, "new", template)
	must(t, err)
	path := filepath.Join(dir, name)
	must(t, errors.Join(os.Rename(made.Certificate, path+".crt"), os.Rename(made.Key, path+".key")))
}

// newKey returns a line for an auth file, and its API key.
func newKey(t testing.TB, name string) (line, key string) {
	t.Helper()
	key, entry, err := auth.New(name, []string{"lease:*"})
	must(t, err)
	text, err := json.Marshal(entry)
	must(t, err)
	return string(text) + "\n", key
}
