package main

import (
	"crypto/tls"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/setting"
	"github.com/highwater/highwater/lease"
)

func TestClientUsesTheCurrentTLSFilesForNewConnections(t *testing.T) {
	filesIn := func(dir string) clientTLSFlags {
		return clientTLSFlags{TLSCA: dir + "/ca.crt", TLSCert: dir + "/n1.crt", TLSKey: dir + "/n1.key"}
	}
	first, second, otherHost := t.TempDir(), t.TempDir(), t.TempDir()
	pki(t, first, "init", "node --id n1 --host 127.0.0.1")
	pki(t, second, "init", "node --id n1 --host 127.0.0.1")
	pki(t, otherHost, "init", "node --id n1 --host other.example")

	var serving atomic.Pointer[tls.Config]
	server := httptest.NewUnstartedServer(new(grantor))
	server.TLS = &tls.Config{
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return serving.Load(), nil },
	}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Config.SetKeepAlivesEnabled(false)
	server.StartTLS()
	defer server.Close()

	link := filepath.Join(t.TempDir(), "current")
	must(t, os.Symlink(first, link))
	config, err := endpointFlags{Endpoints: setting.URLs{server.URL}, clientTLSFlags: filesIn(link)}.config()
	must(t, err)
	config.OneAttempt = true
	c, err := client.New(config)
	must(t, err)
	defer c.Close()
	for _, step := range []struct {
		name, server, client string
		works                bool
	}{
		{"at first", first, first, true},
		{"after a rotation", second, second, true},
		{"while the files are missing", second, t.TempDir(), true},
		{"with the removed CA", first, second, false},
		{"with another host's certificate", otherHost, otherHost, false},
	} {
		current, err := filesIn(step.server).load()
		must(t, err)
		serving.Store(current)
		must(t, os.Remove(link))
		must(t, os.Symlink(step.client, link))
		if _, err := c.Renew(t.Context(), lease.RenewRequest{Resource: "a/b", Token: 42}); (err == nil) != step.works {
			t.Errorf("%s: err = %v, want success: %v", step.name, err, step.works)
		}
	}
}
