package console

import (
	"context"
	"crypto/rand"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/httpapi/auth"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// realNode is a process that serves the console.
type realNode struct {
	t       *testing.T
	addr    string
	command []string
	process *testkit.Process
	apiKey  string // for post
}

// startNodes starts a cluster with one node for each binary.
func startNodes(t *testing.T, binaries []string, flags ...string) (nodes []*realNode) {
	var members []string
	for i, binary := range binaries {
		id, api, peer := fmt.Sprint("n", i+1), testkit.FreeAddr(t), testkit.FreeAddr(t)
		members = append(members, id+"="+peer)
		nodes = append(nodes, &realNode{t: t, addr: api, command: []string{
			binary, "serve", "--node-id", id, "--data-dir", t.TempDir(), "--http-addr", api, "--cluster-addr", peer,
			"--token-floor", "0", "--max-wait", "10m",
		}})
	}
	for _, n := range nodes {
		n.command = slices.Concat(n.command, []string{"--initial-cluster", strings.Join(members, ",")}, flags)
		n.start()
	}
	return nodes
}

// newKeys writes an auth file in which each API key is named after its permissions.
func newKeys(t *testing.T, names ...string) (file string, key func(name string) string) {
	file, keys := filepath.Join(t.TempDir(), "keys"), map[string]string{}
	var lines []byte
	for _, name := range names {
		secret, line, err := auth.New(name, strings.Fields(name))
		testkit.Must(t, err)
		text, err := json.Marshal(line)
		testkit.Must(t, err)
		lines, keys[name] = fmt.Appendln(lines, string(text)), secret
	}
	testkit.Must(t, os.WriteFile(file, lines, 0o600))
	return file, func(name string) string { return keys[name] }
}

func (n *realNode) start() {
	n.process = testkit.Start(n.t, exec.Command(n.command[0], n.command[1:]...))
}

func (n *realNode) kill() {
	testkit.Must(n.t, n.process.Cmd.Process.Kill())
	n.process.Wait(n.t)
}

func (n *realNode) url(path string) string { return "http://" + n.addr + "/" + path }

// run returns the output of a highwater command that must succeed.
func (n *realNode) run(args ...string) string {
	n.t.Helper()
	return testbin.Run(n.t, []string{"HIGHWATER_ENDPOINTS=" + n.url("")}, append([]string{n.command[0]}, args...)...)
}

// acquire takes a lease for an hour. path follows /v1/leases, and more holds further JSON fields, each after a comma.
func (n *realNode) acquire(path, holder, more string) {
	n.t.Helper()
	testkit.Must(n.t, n.post(n.t.Context(), path, holder, more))
}

// enqueue is acquire for a request that waits in the background until the test ends.
func (n *realNode) enqueue(path, holder, more string) {
	go n.post(n.t.Context(), path, holder, more+`,"wait_ms":600000`)
}

func (n *realNode) post(ctx context.Context, path, holder, more string) error {
	body := fmt.Sprintf(`{"holder":%q,"ttl_ms":3600000%s}`, holder, more)
	return postUntilAccepted(ctx, n.url("v1/leases"+path), n.apiKey, rand.Text(), body)
}

// postUntilAccepted retries a request through elections. It also runs in a goroutine, so it cannot end the test.
func postUntilAccepted(ctx context.Context, url, apiKey, idempotencyKey, body string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
		r, _ := http.NewRequestWithContext(ctx, "POST", url, strings.NewReader(body))
		r.Header = http.Header{"Authorization": {"Bearer " + apiKey}, "Idempotency-Key": {idempotencyKey}}
		if response, err := http.DefaultClient.Do(r); err == nil {
			response.Body.Close()
			if response.StatusCode < 300 {
				return nil
			}
		}
	}
	return fmt.Errorf("POST %s: %w", url, ctx.Err())
}
