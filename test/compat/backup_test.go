package compat

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/cluster"
	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// TestReleasedBackupRestores needs no git history. Each release wrote its file with the commands in scripts/record-releases.
//
// level5.backup is from feature level 5. Before the last command, its node finished a recovery, which made those leases
// restored, and granted session-2 on a new session.
func TestReleasedBackupRestores(t *testing.T) {
	t.Parallel()
	for _, name := range append([]string{"level5"}, testbin.Releases...) {
		t.Run(name, func(t *testing.T) {
			testReleasedBackupRestores(t, "testdata/"+name+".backup")
			testReleasedBackupRebuilds(t, "testdata/"+name+".backup")
		})
	}
}

// testReleasedBackupRebuilds looks at the lease on a session, which a rebuild keeps however old the backup is.
func testReleasedBackupRebuilds(t *testing.T, file string) {
	backup, err := os.Open(file)
	must(t, err)
	defer backup.Close()
	header, err := cluster.ReadBackupHeader(backup)
	must(t, err)
	var staged []byte
	must(t, fsm.KeptLeases(backup, header.TakenAt, time.Now(), func(chunk []byte) error {
		staged = append(staged, chunk...)
		return nil
	}))
	if !bytes.Contains(staged, []byte("session")) {
		t.Errorf("KeptLeases stages %q, want a lease on a session", staged)
	}
}

func testReleasedBackupRestores(t *testing.T, file string) {
	current := testbin.Current(t)
	s := serve(t, current, "--token-floor", "1")
	s.cli(current, "snapshot", "restore", file, "--yes", "--other-cluster", "--token-floor", "1")
	wantKept(t, facts{
		"/v1/tokens/5001 .resources[0] = held": true,
		"/v1/tokens/5001 .state = restored":    true,
		"/v1/tokens/5002 .state = revoked":     true,
		"/v1/tokens/5003 .holder = worker":     true,
		"/v1/sequences/orders .last = 100":     true,
		"/v1/sequences/orders .frozen = true":  true,
	}, readBack(s, []string{"/v1/tokens/5001", "/v1/tokens/5002", "/v1/tokens/5003", "/v1/sequences/orders"}))
	wantAbove(t, s.cli(current, "acquire", "held"), "5003")
	wantAbove(t, s.cli(current, "next", "numbers"), "5500")
}

// A backup job keeps its binary when the nodes are upgraded.
func TestReleasedBinaryBacksUpTheNewestLevel(t *testing.T) {
	t.Parallel()
	for _, commit := range testbin.Supported {
		t.Run(commit, func(t *testing.T) {
			old, current := testbin.ReleasedAt(t, commit), testbin.Current(t)
			source := serve(t, current, "--token-floor", "5000")
			source.awaitNewestLevel()
			populate(source, "p")
			token, value := source.cli(old, "acquire", "last", "--ttl", "1h"), source.cli(old, "next", "p/numbers")
			slot := addLevel3State(t, source)
			file := filepath.Join(t.TempDir(), "backup")
			source.cli(old, "snapshot", "save", file)

			for _, cli := range []string{old, current} {
				s := serve(t, current, "--token-floor", "1")
				s.cli(cli, "snapshot", "restore", file, "--yes", "--other-cluster", "--token-floor", "1")
				wantKept(t, facts{
					"/v1/tokens/" + token + " .resources[0] = last":  true,
					"/v1/tokens/" + token + " .state = restored":     true,
					"/v1/tokens/" + slot + " .resources[0] = pool/0": true,
					"/v1/sequences/p/started .frozen = true":         true,
				}, readBack(s, []string{"/v1/tokens/" + token, "/v1/tokens/" + slot, "/v1/sequences/p/started"}))
				wantAbove(t, s.cli(current, "acquire", "last"), token)
				wantAbove(t, s.cli(current, "next", "p/numbers"), value)
				wantAbove(t, s.cli(current, "acquire", "nightly"), slot) // a backup has no minimum holds
			}
		})
	}
}

// addLevel3State adds a full pool with a waiter, and minimum holds with and without a lease. It returns the token of
// the pool's slot.
func addLevel3State(t *testing.T, s server) string {
	const hold = `"holder":"w","ttl_ms":3600000,"min_hold_ms":3600000`
	slot := field(t, s.call("POST", "/v1/leases/pool", "slot", `{`+hold+`,"limit":1}`), ".token")
	ended := field(t, s.call("POST", "/v1/leases/nightly", "nightly", `{`+hold+`}`), ".token")
	s.cli(testbin.Current(t), "release", "nightly", "--token", ended)
	wait, err := http.NewRequestWithContext(t.Context(), "POST", s.Endpoint(0)+"/v1/leases/pool",
		strings.NewReader(`{`+hold+`,"limit":1,"wait_ms":3600000}`))
	must(t, err)
	wait.Header.Set("Content-Type", "application/json")
	wait.Header.Set("Idempotency-Key", "waiter")
	go func() {
		for t.Context().Err() == nil { // a wait that is cut short continues with a retry
			attempt := wait.Clone(t.Context())
			attempt.Body, _ = wait.GetBody()
			resp, err := http.DefaultClient.Do(attempt)
			if err != nil {
				return
			}
			resp.Body.Close()
		}
	}()
	testkit.Until(s.t, "the waiter", func() bool { return strings.Contains(s.call("GET", "/v1/queues/pool", "", ""), `"limit":1`) })
	return slot
}
