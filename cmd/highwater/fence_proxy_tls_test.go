package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// runProxy guards a service until the test ends, and returns the proxy's address and state directory.
func runProxy(t *testing.T, target string, flags ...string) (addr, state string) {
	addr, state = testkit.FreeAddr(t), t.TempDir()
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan int, 1)
	go func() {
		ended <- run(ctx, append([]string{"fence", "proxy", "--no-authority", target, "--listen", addr, "--state-dir", state,
			"--rule", "PUT /invoices/{x} => invoices/{x}"}, flags...), io.Discard, t.Output())
	}()
	t.Cleanup(func() { stop(); <-ended })
	awaitListener(t, addr)
	return addr, state
}

func TestCommandsTrustAProxyWhoseCertificateIsReloaded(t *testing.T) {
	testkit.SkipIfShort(t, "waits for a reload")
	dir, next := t.TempDir(), t.TempDir()
	pki(t, dir, "init", "node --id p --host 127.0.0.1")
	pki(t, next, "init", "node --id p --host 127.0.0.1")
	documents := service(t).Config.Handler
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("X-Forwarded-Proto"); got != "https" {
			t.Errorf("X-Forwarded-Proto is %q, want https", got)
		}
		documents.ServeHTTP(w, r)
	}))
	defer backend.Close()
	t.Setenv("HIGHWATER_ENDPOINTS", startSingle(t))
	addr, state := runProxy(t, backend.URL, "--tls-cert", dir+"/p.crt", "--tls-key", dir+"/p.key")
	proxy := "https://" + addr
	key, err := os.ReadFile(filepath.Join(state, "admin.key"))
	must(t, err)
	t.Setenv("HIGHWATER_FENCE_KEY", string(key))
	must(t, os.WriteFile(dir+"/paths.json", fmt.Appendf(nil, `{"read": {"http": {"url": %q}}, "paths": [{"name": "put",
		"http": {"method": "PUT", "url": %[1]q, "headers": {"Fencing-Token": "{token}"}, "body": "{value}"}}]}`,
		proxy+"/{resource}"), 0o600))

	expect(t, exitFailed, "--tls-ca", "fence", "status", proxy)
	expect(t, exitUsage, "must begin with https://", "fence", "status", "http://"+addr)
	t.Setenv("HIGHWATER_TLS_CA", dir+"/ca.crt")
	expect(t, exitDone, "rule: ", "fence", "status", proxy)
	expect(t, exitDone, "", "fence", "verify", proxy, "--paths", dir+"/paths.json", "--resource", "invoices/1")
	expect(t, exitDone, "raised 1 mark", "fence", "raise", proxy, "--to", "999999999999999")
	expect(t, exitDone, "999999999999999", "fence", "floor", proxy)
	expect(t, exitDone, "", "fence", "reset", proxy, "--from-authority", "--yes")

	must(t, os.Rename(next+"/p.crt", dir+"/p.crt"))
	must(t, os.Rename(next+"/p.key", dir+"/p.key"))
	testkit.Until(t, "the proxy to serve the new certificate", func() bool {
		code, _ := runLine(t, "fence", "floor", proxy, "--tls-ca", next+"/ca.crt")
		return code == exitDone
	})
	expect(t, exitFailed, "unknown authority", "fence", "floor", proxy)
}

func TestOnlyItsFlagsSwitchAProxyToTLS(t *testing.T) {
	dir, backend := t.TempDir(), service(t)
	pki(t, dir, "init", "client --name operator")
	t.Setenv("HIGHWATER_TLS_CERT", dir+"/operator.crt")
	t.Setenv("HIGHWATER_TLS_KEY", dir+"/operator.key")
	t.Setenv("HIGHWATER_TLS_CA", dir+"/missing.crt")
	addr, state := runProxy(t, backend.URL)
	expect(t, exitDone, "0", "fence", "floor", "http://"+addr)
	expect(t, exitUsage, "--tls-key: is missing", "fence", "proxy", "--no-authority", backend.URL, "--listen", addr, "--state-dir", state,
		"--rule", "* /x => x", "--tls-cert", dir+"/operator.crt")
}
