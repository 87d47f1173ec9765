// Package tenancy tests, with real processes, that one API key cannot stop the others.
package tenancy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/lease"
)

var must = testkit.Must

// capacityAt256MiB is highwater_state_limit_bytes for that memory limit.
const capacityAt256MiB = 60 << 20

// site is a cluster with two API keys: "noisy" and "quiet", which is also the operator.
type site struct {
	t         *testing.T
	authFile  string
	keys      map[string]apiKey
	endpoints []string
}

type apiKey struct {
	Key  string
	Line auth.Line
}

// newSite writes an auth file. flags are added to "key new" for the noisy key.
func newSite(t *testing.T, flags ...string) *site {
	s := &site{t: t, authFile: filepath.Join(t.TempDir(), "keys"), keys: map[string]apiKey{}}
	for name, flags := range map[string][]string{"noisy": flags, "quiet": {"--right=operate:*", "--right=admin:*"}} {
		args := []string{"key", "new", "--json", "--name", name, "--right=lease:*", "--right=sequence:*"}
		var key apiKey
		must(t, json.Unmarshal([]byte(run(t, testbin.Current(t), append(args, flags...)...)), &key))
		s.keys[name] = key
	}
	s.setQuota(s.keys["noisy"].Line.Quota)
	return s
}

// setQuota rewrites the auth file with a quota for the noisy key.
func (s *site) setQuota(quota map[string]int) {
	line := s.keys["noisy"].Line
	line.Quota = quota
	noisy, _ := json.Marshal(line)
	quiet, _ := json.Marshal(s.keys["quiet"].Line)
	must(s.t, os.WriteFile(s.authFile, fmt.Appendf(nil, "%s\n%s\n", noisy, quiet), 0o644))
}

func (s *site) start(binary string, nodes int) *clustertest.Cluster {
	c := clustertest.Start(s.t, clustertest.Config{Binary: binary, Nodes: nodes, Args: []string{"--auth-file", s.authFile}})
	s.endpoints = c.Endpoints()
	return c
}

func (s *site) awaitReady() {
	s.t.Helper()
	for i := range s.endpoints {
		testkit.Eventually(s.t, fmt.Sprintf("n%d to be ready", i+1), func() error { _, err := s.get(i, "/readyz"); return err })
	}
}

// client returns a client of the given nodes, or of all.
func (s *site) client(name string, endpoints ...string) *client.Client {
	if len(endpoints) == 0 {
		endpoints = s.endpoints
	}
	c, err := client.New(client.Config{Endpoints: endpoints, APIKey: s.keys[name].Key, RetryFor: 50 * time.Second})
	must(s.t, err)
	return c
}

func (s *site) get(node int, path string) (string, error) {
	return s.send("quiet", "GET", s.endpoints[node]+path, "", "")
}

// send makes one attempt. A status other than 200 is an error.
func (s *site) send(name, method, url, idempotencyKey, body string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Authorization", "Bearer "+s.keys[name].Key)
	if idempotencyKey != "" {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", idempotencyKey)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, text)
	}
	return string(text), err
}

// awaitMetric waits until a series has a value on a node.
func (s *site) awaitMetric(node int, series string, want float64) {
	s.t.Helper()
	testkit.Eventually(s.t, "a metric", func() error {
		text, err := s.get(node, "/metrics")
		_, text, _ = strings.Cut(text, "\n"+series+" ")
		text, _, _ = strings.Cut(text, "\n")
		if got, _ := strconv.ParseFloat(text, 64); got != want {
			return fmt.Errorf("%s is %q, want %v (error: %v)", series, text, want, err)
		}
		return nil
	})
}

// acquire takes a lease that outlasts the test.
func acquire(ctx context.Context, c *client.Client, resource string) (lease.Lease, error) {
	got, err := c.Acquire(ctx, lease.AcquireRequest{Resource: resource, Holder: "h", TTL: time.Hour})
	return got.Lease, err
}

func wantBusy(t *testing.T, err error, reason string) {
	t.Helper()
	if !errors.Is(err, lease.ErrTooBusy) || !strings.Contains(err.Error(), reason) {
		t.Fatalf("got %v, want too-busy with %q", err, reason)
	}
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	return strings.TrimSpace(testkit.Run(t, exec.Command(program, args...)))
}

func wantCode(t *testing.T, err error, code lease.Code) {
	t.Helper()
	if !errors.Is(err, &lease.Error{Code: code}) {
		t.Fatalf("got %v, want %s", err, code)
	}
}
