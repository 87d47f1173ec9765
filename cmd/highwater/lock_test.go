package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
)

// grantor is a server that grants a/b to everyone, and counts requests.
type grantor struct {
	dropFirst          bool // drop the connection instead of sending the first grant
	keyExpires         bool // send a late grant, and refuse its renewal
	keyExpiresLater    bool // send a short grant, and refuse its renewal
	acquires, releases atomic.Int32
}

func (g *grantor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	switch r.Method {
	case http.MethodDelete:
		g.releases.Add(1)
		fmt.Fprint(w, `{"released":true}`)
		return
	case http.MethodPut:
		if g.keyExpires || g.keyExpiresLater {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"type":"urn:highwater:problem:unauthenticated","detail":"the token has expired"}`)
			return
		}
	case http.MethodPost:
		if g.keyExpires {
			fmt.Fprint(w, `{"resource":"a/b","holder":"h","token":42,"ttl_ms":60000,"remaining_ms":24000}`)
			return
		}
		if g.keyExpiresLater {
			fmt.Fprint(w, `{"resource":"a/b","holder":"h","token":42,"ttl_ms":3000,"remaining_ms":3000}`)
			return
		}
		if g.acquires.Add(1) == 1 && g.dropFirst {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusCreated)
	}
	fmt.Fprint(w, `{"resource":"a/b","holder":"h","token":42,"ttl_ms":15000,"remaining_ms":15000,
		"granted_at":"2026-12-01T00:00:00.000Z"}`)
}

// run executes a command line against g, in this process.
func (g *grantor) run(ctx context.Context, t *testing.T, args ...string) (code int, stderr string) {
	server := httptest.NewServer(g)
	defer server.Close()
	t.Setenv("HIGHWATER_ENDPOINTS", server.URL)
	var messages bytes.Buffer
	return run(ctx, args, io.Discard, &messages), messages.String()
}

func TestLockInterruptedAtTheGrantStartsNothing(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	lockGranted = func(*client.Held) { cancel() }
	defer func() { lockGranted = func(*client.Held) {} }()
	file := filepath.Join(t.TempDir(), "started")
	var g grantor
	code, stderr := g.run(ctx, t, "lock", "a/b", "--", "touch", file)
	if _, err := os.Stat(file); err == nil || code != exitFailed || g.releases.Load() == 0 {
		t.Errorf("code %d, %d releases, %v: %s", code, g.releases.Load(), err, stderr)
	}
}

func TestLockStartsNothingAfterItsRenewalIsRefused(t *testing.T) {
	file := filepath.Join(t.TempDir(), "started")
	g := grantor{keyExpires: true}
	code, stderr := g.run(t.Context(), t, "lock", "a/b", "--ttl", "60s", "--wait", "10m", "--", "touch", file)
	if _, err := os.Stat(file); err == nil || code != exitFailed || !strings.Contains(stderr, "has expired") {
		t.Errorf("code %d, %v: %s", code, err, stderr)
	}
}

func TestLockReportsAnAcquireInDoubtAsAnOutage(t *testing.T) {
	var attempts atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if attempts.Add(1) == 1 {
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"type":"urn:highwater:problem:not-found"}`)
	}))
	defer server.Close()
	var stderr bytes.Buffer
	code := run(t.Context(), []string{"lock", "a/b", "--endpoints", server.URL, "--", "true"}, io.Discard, &stderr)
	if code != exitNoLeader || !strings.Contains(stderr.String(), "did not run") {
		t.Errorf("lock: exit code %d, %q; want %d, and that the command did not run", code, &stderr, exitNoLeader)
	}
}

func TestLockStartsNothingAfterItsMaxHold(t *testing.T) {
	lockGranted = func(held *client.Held) { <-held.Context().Done() }
	defer func() { lockGranted = func(*client.Held) {} }()
	var g grantor
	code, stderr := g.run(t.Context(), t, "lock", "a/b", "--max-hold", "50ms", "--wait", "1h", "--", "true")
	if code != exitNoLeader || !strings.Contains(stderr, "50ms") || g.releases.Load() == 0 {
		t.Errorf("lock: exit code %d after %d releases, %q; want %d, a release and the limit",
			code, g.releases.Load(), stderr, exitNoLeader)
	}
}

func TestLockSaysWhyItCouldNotRenew(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	t.Setenv("HIGHWATER_API_KEY", "expiring")
	g := grantor{keyExpiresLater: true}
	code, stderr := g.run(t.Context(), t, "lock", "a/b", "--ttl", "3s", "--", "sleep", "60")
	if code != exitLost || !strings.Contains(stderr, "has expired") || !strings.Contains(stderr, "HIGHWATER_API_KEY_FILE") {
		t.Errorf("lock: exit code %d, %q; want %d, the cause and a remedy", code, stderr, exitLost)
	}
}

func TestInterruptedCommandSaysSo(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if code, stderr := new(grantor).run(ctx, t, "list"); code == exitDone || !strings.Contains(stderr, "interrupted") {
		t.Errorf("list: exit code %d, %q; want it to say that it was interrupted", code, stderr)
	}
}

func TestLostGrantIsRetried(t *testing.T) {
	for _, args := range [][]string{{"acquire", "a/b"}, {"lock", "a/b", "--", "true"}} {
		g := grantor{dropFirst: true}
		if code, stderr := g.run(t.Context(), t, args...); code != 0 || g.acquires.Load() < 2 {
			t.Errorf("%v: code %d after %d attempts: %s", args, code, g.acquires.Load(), stderr)
		}
	}
}

func TestLockPassesArgumentsThatAreNotUTF8(t *testing.T) {
	file := filepath.Join(t.TempDir(), "argument")
	const latin1 = "caf\xe9"
	_, stderr := new(grantor).run(t.Context(), t, "lock", "a/b", "--", "sh", "-c", `printf %s "$1" >"$0"`, file, latin1)
	if got, err := os.ReadFile(file); string(got) != latin1 {
		t.Errorf("got %q, %v: %s", got, err, stderr)
	}
}

func TestLockRejectsBadArgumentsBeforeAcquiring(t *testing.T) {
	for args, want := range map[string]string{
		"":                                    "<name>",
		"a/b":                                 "COMMAND: is required",
		"a/b --":                              "COMMAND: is required",
		"a/b -c":                              "exactly one argument",
		"a/b --tll 5s -- true":                "unknown flag --tll",
		"a/b --min-hold 25h -- true":          "--min-hold: must be 0s to 24h",
		"a/b --min-hold=-1s -- true":          "--min-hold: must be 0s to 24h",
		"a/b --limit 0 -- true":               "--limit: must be 1 to 1024",
		"a/b --limit 1025 -- true":            "--limit: must be 1 to 1024",
		"a/b --max-hold=-1s -- true":          "--max-hold: must be positive",
		"a/b --replacing 0 -- true":           "--replacing: must be an integer from 1",
		"a/b --replacing= -- true":            "--replacing: must be an integer from 1",
		"a/b --replacing 7 --limit 2 -- true": "--replacing: cannot be combined with --limit",
		"a/b -- no-such-command":              `cannot run "no-such-command"`,
		"a/b -E 256 -- true":                  "--conflict-exit-code: must be 0 to 255",
		"a/b -E-1 -- true":                    "--conflict-exit-code: must be 0 to 255",
		"-- caf\xe9 true":                     "UTF-8",
	} {
		var g grantor
		code, stderr := g.run(t.Context(), t, strings.Fields("lock "+args)...)
		if code != exitUsage || !strings.Contains(stderr, want) || g.acquires.Load() != 0 {
			t.Errorf("lock %q: code %d, want %q in: %s", args, code, want, stderr)
		}
	}
}
