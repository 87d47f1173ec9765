package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/fence/fencehttp"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/lease"
)

func TestConnectionsAreNeitherAcceptedNorRefusedWhileTheProxyStops(t *testing.T) {
	arrived, resume := make(chan struct{}), make(chan struct{})
	backend := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { close(arrived); <-resume }))
	defer backend.Close()
	t.Setenv("HIGHWATER_RULE", "PUT /a => a\nPUT /b => b\n")
	addr := testkit.FreeAddr(t)
	proxy := start(t, "fence", "proxy", "--no-authority", backend.URL, "--listen", addr, "--state-dir", t.TempDir(), "--drain-timeout", "1h")
	awaitListener(t, addr)
	idle, err := net.Dial("tcp", addr)
	must(t, err)
	defer idle.Close()
	io.WriteString(idle, "GET /.highwater/fence/ready HTTP/1.1\r\nHost: h\r\n\r\n")
	written := make(chan error, 1)
	go func() { written <- putThrough(t.Context(), addr, "b", 1) }()
	select {
	case <-arrived:
	case err := <-written:
		t.Fatalf("the write returned %v, want it in flight", err)
	}
	proxy.Signal(t, syscall.SIGTERM)
	io.Copy(io.Discard, idle) // closed after the listener
	if _, err := net.DialTimeout("tcp", addr, 100*time.Millisecond); !os.IsTimeout(err) {
		t.Errorf("connecting during the shutdown returned %v, want a timeout", err)
	}
	close(resume)
	if err, code := <-written, proxy.Wait(t); err != nil || code != exitDone {
		t.Errorf("the write returned %v, and the proxy %d; want success", err, code)
	}
	if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("connecting after the exit returned %v, want ECONNREFUSED", err)
	}
}

func TestFullDiskFailsTheChecksUntilThereIsRoom(t *testing.T) {
	testkit.Requires(t, "unshare")
	addr, state := testkit.FreeAddr(t), t.TempDir()
	proxy := testkit.Start(t, exec.Command("unshare", "--map-root-user", "--mount", "sh", "-ec",
		`mount -t tmpfs -o size=1m,mode=700 none "$1"
		exec "$0" fence proxy --no-authority "$2" --listen "$3" --state-dir "$1" --rule 'PUT /{x} => {x}'`, command(t), state, service(t).URL, addr))
	awaitListener(t, addr)
	filler := fmt.Sprintf("/proc/%d/root%s/filler", proxy.Cmd.Process.Pid, state)
	if err := os.WriteFile(filler, make([]byte, 1<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk returned %v, want ENOSPC", err)
	}
	n := 0
	testkit.Until(t, "a mark that does not fit", func() bool {
		n++
		return putThrough(t.Context(), addr, fmt.Sprintf("%0200d", n), 1) != nil
	})
	expect(t, exitFailed, "no space left", "fence", "status", "http://"+addr)
	expect(t, exitFailed, "no space left", "fence", "verify", "--static", "http://"+addr)
	if got := expect(t, exitFailed, "state_error", "fence", "status", "--json", "http://"+addr); strings.Contains(got, "urn:") {
		t.Errorf("status --json printed a second document:\n%s", got)
	}
	must(t, os.Remove(filler))
	testkit.Until(t, "the status to recover", func() bool {
		code, _ := runLine(t, "fence", "status", "http://"+addr)
		return code == exitDone
	})
}

func TestLockWaitsForItsProxyAndGivesTheCommandItsURL(t *testing.T) {
	endpoint, addr := clustertest.Single(t), testkit.FreeAddr(t)
	cmd := exec.Command(command(t), "lock", "a", "--endpoints", endpoint, "--wait", "3m", "--fence-proxy", "http://"+addr+"/",
		"--", "printenv", "http_proxy", "HTTP_PROXY")
	cmd.Env = append(os.Environ(), "HTTP_PROXY=http://127.0.0.1:1", "http_proxy=http://127.0.0.1:1")
	job := testkit.Start(t, cmd)
	job.AwaitOutput(t, "connection refused", 1)
	start(t, "fence", "proxy", "--no-authority", service(t).URL, "--listen", addr, "--state-dir", t.TempDir(), "--rule", "PUT /a => a")
	code := job.Wait(t)
	mark, err := fencehttp.Remote{URL: "http://" + addr}.Mark(t.Context(), "a")
	must(t, err)
	want := strings.Repeat(fmt.Sprintf("http://fence.YQ:%d@%s\n", mark.Number, addr), 2)
	if _, got, _ := strings.Cut(job.Output.String(), "\n"); code != exitDone || got != want {
		t.Errorf("lock exited with %d and printed %q, want one note and %q", code, job.Output.String(), want)
	}
}

func TestSealRetriesWhatARestartCausesButNoBadCertificate(t *testing.T) {
	var attempts atomic.Int32
	restarting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Prefer"); got != "wait=10" {
			t.Errorf("Prefer = %q, want wait=10", got)
		}
		switch attempts.Add(1) {
		case 1:
			panic(http.ErrAbortHandler)
		case 2:
			fencehttp.Error(w, lease.ErrNoLeader)
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	}))
	defer restarting.Close()
	untrusted := httptest.NewTLSServer(nil)
	defer untrusted.Close()
	for url, retries := range map[string]bool{restarting.URL: true, untrusted.URL: false} {
		code, stderr := new(grantor).run(t.Context(), t, "lock", "a/b", "--seal", url, "--", "true")
		if (code == exitDone) != retries || strings.Contains(stderr, "retrying") != retries {
			t.Errorf("sealing %s: exit code %d, %s; want retries and success: %v", url, code, stderr, retries)
		}
	}
}

func TestFenceProxyIsAnOriginWithAPort(t *testing.T) {
	for text, want := range map[string]string{"HTTP://p/": "http://p:80", "https://[::1]": "https://[::1]:443"} {
		if got, err := parseFenceProxy(text); err != nil || got.String() != want {
			t.Errorf("parseFenceProxy(%s) = %v, %v; want %s", text, got, err, want)
		}
	}
	for _, text := range []string{"", "p:8080", "http://:8080", "http://fence:1@p", "http://p/a", "redis://p"} {
		code, stderr := new(grantor).run(t.Context(), t, "lock", "a/b", "--fence-proxy", text, "--", "true")
		if code != exitUsage || !strings.Contains(stderr, "--fence-proxy") {
			t.Errorf("--fence-proxy %q: exit code %d, %s; want a usage error", text, code, stderr)
		}
	}
}
