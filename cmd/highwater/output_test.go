package main

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"strings"
	"testing"

	"github.com/highwater/highwater/httpapi/wire"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// full is an output that fails every write, like /dev/full.
type full struct{}

func (full) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

// A result that cannot be printed is a failure, and a lease whose token cannot be printed is released.
func TestLostOutputFailsTheCommand(t *testing.T) {
	t.Parallel()
	endpoints := startSingle(t)
	for _, args := range [][]string{
		{"acquire", "lost/1"}, {"acquire", "lost/1", "--json"}, {"list"}, {"next", "lost"}, {"status"}, {"version"},
	} {
		if args[0] != "version" {
			args = append(args, "--endpoints", endpoints)
		}
		var stderr bytes.Buffer
		if code := run(t.Context(), args, full{}, &stderr); code != exitFailed {
			t.Errorf("%q: exit code %d, stderr %q", args, code, stderr.String())
		}
	}
	var stdout, stderr bytes.Buffer
	if code := run(t.Context(), []string{"acquire", "lost/1", "--endpoints", endpoints}, &stdout, &stderr); code != exitDone {
		t.Errorf("the lease was not given back: exit code %d, %s", code, &stderr)
	}
}

// Arguments that are not UTF-8 are refused. Repairing them could merge two names.
func TestArgumentsAreUTF8(t *testing.T) {
	for _, args := range [][]string{
		{"acquire", "u8/\xffb"}, {"get", "\xfe"}, {"list", "\xfe"}, {"next", "u8/\xfd"},
		{"acquire", "a", "--holder", "h\xff"}, {"acquire", "a", "--holder=h\xff"},
	} {
		var stdout, stderr bytes.Buffer
		if code := run(t.Context(), args, &stdout, &stderr); code != exitUsage || !strings.Contains(stderr.String(), "UTF-8") {
			t.Errorf("%q: exit code %d, %s", args, code, &stderr)
		}
	}
	t.Setenv("HIGHWATER_HOLDER", "h\xff")
	var stdout, stderr bytes.Buffer
	if code := run(t.Context(), []string{"acquire", "a"}, &stdout, &stderr); code != exitUsage || !strings.Contains(stderr.String(), "HIGHWATER_HOLDER") {
		t.Errorf("environment: exit code %d, %s", code, &stderr)
	}
}

// A node that does not start prints the reason last, followed only by a hint.
func TestReasonIsLast(t *testing.T) {
	for _, args := range [][]string{{"serve"}, {"serve", "--node-id", "n.1", "--data-dir", "d"}, {"serve", "--node-id", "n1", "--data-dir", "d", "--http-addr", "0.0.0.0:1"}} {
		var stdout, stderr bytes.Buffer
		code := run(t.Context(), args, &stdout, &stderr)
		reason, _, _ := strings.Cut(stderr.String(), "\nhint: ")
		lines := strings.Split(strings.TrimSpace(reason), "\n")
		if last := lines[len(lines)-1]; code != exitUsage || !strings.HasPrefix(last, "highwater: ") || !strings.Contains(last, "--") {
			t.Errorf("%q: exit code %d, %s", args, code, &stderr)
		}
	}
}

// --json also applies to usage errors.
func TestUsageAsJSON(t *testing.T) {
	for _, args := range [][]string{
		{"acquire", "a//b", "--json"}, {"acquire", "--json"}, {"token", "0", "--json"}, {"dev", "--json", "--nodes", "0"}, {"nonsense", "--json"},
	} {
		var stdout, stderr bytes.Buffer
		code := run(t.Context(), args, &stdout, &stderr)
		var p wire.Problem
		if err := json.Unmarshal(stderr.Bytes(), &p); err != nil || code != exitUsage || p.ToError().Code != lease.CodeBadRequest || p.Detail == "" {
			t.Errorf("%q: exit code %d, %s (%v)", args, code, &stderr, err)
		}
	}
}

// bench counts failures, and its exit code says why nothing succeeded.
func TestBenchCountsErrors(t *testing.T) {
	testkit.SkipIfShort(t, "takes over a second")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var stdout, stderr bytes.Buffer
	code := run(ctx, []string{"bench", "--json", "--duration", "500ms", "--warm-up", "0s", "--clients", "2", "--endpoints", "http://127.0.0.1:1"}, &stdout, &stderr)
	var m measurement
	if err := json.Unmarshal(stdout.Bytes(), &m); err != nil || code != exitNoLeader || m.Operations != 0 || m.Errors[string(lease.CodeNoLeader)] == 0 {
		t.Errorf("exit code %d, %s%s (%v)", code, &stdout, &stderr, err)
	}
}

// status warns if the endpoints belong to two clusters.
func TestStatusOfTwoClusters(t *testing.T) {
	t.Parallel()
	endpoints := []string{startSingle(t), startSingle(t)}
	for _, seen := range []struct {
		endpoints []string
		warned    bool
	}{{endpoints, true}, {endpoints[:1], false}} {
		var stdout, stderr bytes.Buffer
		code := run(t.Context(), []string{"status", "--endpoints", strings.Join(seen.endpoints, ",")}, &stdout, &stderr)
		if warned := strings.Contains(stderr.String(), "to 2 clusters"); code != exitDone || warned != seen.warned {
			t.Errorf("%q: exit code %d, %s", seen.endpoints, code, &stderr)
		}
	}
}

// A misspelled setting is reported, because the node runs without it.
func TestUnknownSettingsAreReported(t *testing.T) {
	for name, told := range map[string]bool{
		"HIGHWATER_AUDITLOG": true, "HIGHWATER_HTPP_ADDR": true,
		"HIGHWATER_AUDIT_LOG": false, "HIGHWATER_API_KEY": false, "HIGHWATER_API_KEY_FILE": false, "HIGHWATER_ENDPOINTS": false,
		"HIGHWATER_SERVICE_HOST": false, "HIGHWATER_PORT": false, "HIGHWATER_PORT_8400_TCP_ADDR": false,
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "http://127.0.0.1:1")
			var stdout, stderr bytes.Buffer
			run(t.Context(), []string{"serve", "--node-id", "n1", "--data-dir", t.TempDir(), "--tls-cert", "missing", "--tls-key", "missing"}, &stdout, &stderr)
			if strings.Contains(stderr.String(), "unknown environment variable "+name) != told {
				t.Errorf("%s", &stderr)
			}
		})
	}
}
