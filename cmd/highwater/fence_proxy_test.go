package main

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// service stores one document at each path, and is unaware of tokens.
func service(t *testing.T) *httptest.Server {
	var mu sync.Mutex
	documents := map[string]string{"/invoices/1": "7", "/hidden/1": "7"}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if r.Method == http.MethodGet {
			io.WriteString(w, documents[r.URL.Path])
			return
		}
		body, _ := io.ReadAll(r.Body)
		documents[r.URL.Path] = strings.Trim(string(body), `"`)
	}))
	t.Cleanup(s.Close)
	return s
}

// The proxy guards a service, the other fence commands inspect it, and verify finds a path that bypasses it.
func TestProxyGuardsAServiceAndVerifyFindsABypass(t *testing.T) {
	backend := service(t)
	t.Setenv("HIGHWATER_ENDPOINTS", startSingle(t))
	addr := testkit.FreeAddr(t)
	state := filepath.Join(t.TempDir(), "state")

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var logs bytes.Buffer
	ended := make(chan int, 1)
	go func() {
		ended <- run(ctx, []string{"fence", "proxy", "--no-authority", backend.URL, "--listen", addr, "--state-dir", state,
			"--rule", "PUT,POST /invoices/{x} => invoices/{x}"}, io.Discard, &logs)
	}()
	proxy := "http://" + addr
	awaitListener(t, addr)
	fence := func(want int, args ...string) (stdout, stderr string) {
		t.Helper()
		var out, errs bytes.Buffer
		if code := run(t.Context(), append([]string{"fence"}, args...), &out, &errs); code != want {
			t.Fatalf("fence %q: exit code %d, want %d: %s%s", args, code, want, &out, &errs)
		}
		return out.String(), errs.String()
	}

	file := filepath.Join(t.TempDir(), "paths.json")
	paths := func(read string, list ...string) {
		t.Helper()
		text := fmt.Sprintf(`{"read": {"http": {"url": "%s%s"}}, "paths": [%s]}`, backend.URL, read, strings.Join(list, ","))
		must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	path := func(method, url string) string {
		return fmt.Sprintf(`{"name": "%s %[2]s", "http": {"method": "%[1]s", "url": "%[2]s", "headers": {"Fencing-Token": "{token}"}, "body": "{value}"}}`, method, url)
	}
	paths("/{resource}", path("PUT", proxy+"/{resource}"), path("POST", proxy+"/{resource}"))
	out, _ := fence(exitDone, "verify", proxy, "--paths", file, "--resource", "invoices/1", "--json")
	var report conform.Report
	if err := json.Unmarshal([]byte(out), &report); err != nil || !report.Holds || len(report.Paths) != 2 {
		t.Errorf("%v: %s", err, out)
	}

	// A second path, which bypasses the proxy.
	paths("/{resource}", path("PUT", proxy+"/{resource}"), path("PUT", backend.URL+"/{resource}"))
	out, _ = fence(exitFailed, "verify", proxy, "--paths", file, "--resource", "invoices/1", "--json")
	report = conform.Report{}
	if err := json.Unmarshal([]byte(out), &report); err != nil || report.Holds {
		t.Errorf("the path past the proxy was not found: %v, %s", err, out)
	}
	for _, failed := range report.Failed() {
		if !strings.Contains(failed.Path, backend.URL) {
			t.Errorf("verify blames %+v, want only the path that bypasses the proxy", failed)
		}
	}

	if _, errs := fence(exitUsage, "verify", proxy, "--dev"); !strings.Contains(errs, "--paths: is required") {
		t.Errorf("without paths: %s", errs)
	}
	out, _ = fence(exitDone, "status", proxy)
	if !strings.Contains(out, "rule: PUT,POST /invoices/{x} => invoices/{x}\nstate: "+state+"/guard.db\nmarks: 1, ") || !strings.Contains(out, "level: enforced while privileges hold") {
		t.Errorf("status: %s", out)
	}
	if _, errs := fence(exitFailed, "raise", proxy, "--to", "1000"); !strings.Contains(errs, "HIGHWATER_FENCE_KEY") {
		t.Errorf("raise without the key: %s", errs)
	}
	key, err := os.ReadFile(filepath.Join(state, "admin.key"))
	must(t, err)
	t.Setenv("HIGHWATER_FENCE_KEY", string(key))
	fence(exitDone, "raise", proxy, "--to", "1000")
	if out, _ := fence(exitDone, "floor", proxy); out != "1000\n" {
		t.Errorf("floor: %q", out)
	}
	if out, _ := fence(exitDone, "status", proxy, "--resource", "invoices/1"); !strings.Contains(out, " 1000\n") {
		t.Errorf("status --resource: %s", out)
	}
	if _, errs := fence(exitUsage, "uninstall", proxy); !strings.Contains(errs, "not supported for an HTTP service") {
		t.Errorf("uninstall: %s", errs)
	}
	for flag, value := range map[string]string{"--rule": "nonsense", "--drain-timeout": "0s", "--quarantine": "-1s"} {
		if _, errs := fence(exitUsage, "proxy", backend.URL, "--listen", addr, "--state-dir", state, "--rule", "* /x => x", flag+"="+value); !strings.Contains(errs, flag+": ") {
			t.Errorf("%s %s: %s", flag, value, errs)
		}
	}

	stop()
	if code := <-ended; code != exitDone {
		t.Errorf("the proxy ended with %d: %s", code, &logs)
	}
}

func TestStoredProxyStateOfAReleaseKeepsMarks(t *testing.T) {
	t.Parallel()
	testbin.Each(t, testbin.Opened(t), testProxyKeepsMarks)
}

func testProxyKeepsMarks(t *testing.T, commit string) {
	backend, remote := service(t), fencehttp.Remote{}
	start := func(binary, dir string) *testkit.Process {
		addr := testkit.FreeAddr(t)
		proxy := startIn(t, "", "env", noAuthority, binary, "fence", "proxy", backend.URL, "--listen", addr, "--state-dir", dir+"/state",
			"--rule", "PUT /{x} => {x}")
		remote = fencehttp.Remote{URL: "http://" + addr}
		testkit.Eventually(t, "the proxy responds", func() error {
			_, err := remote.Status(t.Context())
			return err
		})
		key, err := os.ReadFile(dir + "/state/admin.key")
		must(t, err)
		remote.Key = strings.TrimSpace(string(key))
		return proxy
	}
	seal := func(resource string, number int64, holder string, want error) {
		t.Helper()
		ctx := fence.WithToken(t.Context(), fence.Token{Resource: resource, Number: number, Holder: holder})
		if err := fencehttp.Seal(ctx, http.DefaultClient, remote.URL); !errors.Is(err, want) {
			t.Errorf("%s, token %d of %s: %v, want %v", resource, number, holder, err, want)
		}
	}
	start(command(t), testbin.Stored(t, "proxy", commit, func(binary, dir string) {
		proxy := start(binary, dir)
		_, err := remote.Raise(t.Context(), "", 30)
		must(t, err)
		seal("doc", 42, "b", nil)
		proxy.Signal(t, os.Interrupt)
		proxy.Wait(t)
	}))
	seal("unclaimed", 29, "a", fence.ErrFenced)
	seal("doc", 41, "a", fence.ErrFenced)
	seal("doc", 42, "c", fence.ErrFenced)
	seal("doc", 42, "b", nil)
}

func awaitListener(t *testing.T, addr string) {
	t.Helper()
	testkit.Eventually(t, "the proxy to listen", func() error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	})
}
