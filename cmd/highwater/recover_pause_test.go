package main

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestStoredPauseSurvivesRestartsUntilResumed(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"survivor", "backup"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			n, at := startAlone(t)
			backup := filepath.Join(t.TempDir(), "backup")
			expect(t, exitDone, "", "sequence", "start", "s", "500", at)
			expect(t, exitDone, "", "snapshot", "save", backup, at)
			n.kill(0)
			recoverWith := func(want string, flags ...string) {
				t.Helper()
				expect(t, exitDone, want, append([]string{"recover", "--yes", "--node-id=n1", "--data-dir", n.DataDir(0)}, flags...)...)
			}
			if source == "backup" {
				must(t, n.Wipe(0))
				recoverWith(`"paused":true`, "--json", "--from-backup", backup)
			} else {
				recoverWith("Nothing was changed", "--pause", "--dry-run")
				recoverWith("Otherwise it serves at once", "--no-pause")
				recoverWith("It stays paused")
				recoverWith("It stays paused", "--pause")
				recoverWith("It stays paused", "--no-pause") // only resume clears it
			}
			n.start(0)
			expect(t, exitDone, "Nothing was changed", "finish-recovery", "--resume", "--dry-run", "--yes", at)
			wantPaused(t, n.client(0))
			n.restart(0)
			wantPaused(t, n.client(0))
			expect(t, exitDone, "grants are paused", "node", "list", at)

			finish := []string{"finish-recovery", "--resume", "--yes", "--sequence=s=600", at}
			expect(t, exitDone, "resumed n1", finish...)
			expect(t, exitDone, "600\n", "next", "s", at)
			expect(t, exitFailed, "if an earlier run has resumed the cluster", finish...)
			n.restart(0)
			expect(t, exitDone, "601\n", "next", "s", at)
		})
	}
}

func TestFinishRecoveryDoesNotResumeWithAnUncheckedSequence(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	expect(t, exitDone, "1\n", "next", "orders", at)
	n.restart(0, "--paused")
	expect(t, exitFailed, "unchecked and could repeat values: orders\nhint:", "finish-recovery", "--resume", "--yes", at)
	wantPaused(t, n.client(0))
	expect(t, exitDone, `"resumed":{"nodes":[{"node":"n1","was_paused":true}]}`,
		"finish-recovery", "--resume", "--yes", "--json", "--sequence=orders=700000", at)
	expect(t, exitDone, "700000\n", "next", "orders", at)
}

// The cluster may have forgotten values of "fresh", and would accept the application's start at 1 again.
func TestFinishRecoveryDoesNotResumeIfAnApplicationCouldUnfreezeASequence(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t)
	expect(t, exitDone, "", "sequence", "start", "fresh", "1", at)
	expect(t, exitDone, "", "sequence", "start", "used", "1", at)
	expect(t, exitDone, "1\n", "next", "used", at)
	n.restart(0, "--paused")
	for range 2 {
		expect(t, exitFailed, "could repeat values: fresh\nhint:", "finish-recovery", "--resume", "--yes", at)
		wantPaused(t, n.client(0))
	}
	expect(t, exitDone, "resumed n1", "finish-recovery", "--resume", "--yes", "--sequence=fresh=50", at)
	expect(t, exitDone, "50\n", "next", "fresh", at)
}

func TestFinishRecoveryDoesNotResumeUnlessItsCheckPasses(t *testing.T) {
	t.Parallel()
	n, _ := startAlone(t, "--paused")
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.Addr(0)})
	var finished atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/recovery") && !finished.CompareAndSwap(false, r.Method != http.MethodGet) {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		node.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	expect(t, exitFailed, "stays paused: cannot check", "finish-recovery", "--resume", "--yes", "--endpoints", proxy.URL)
	wantPaused(t, n.client(0))
}
