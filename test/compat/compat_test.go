// Package compat tests this checkout against the data that each release wrote, and against the command line and HTTP
// API of those that may run beside it. scripts/apidiff checks the Go API, and package chaos a mixed-version cluster.
package compat

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fsm"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
)

var must = testkit.Must

// facts is a set of statements about a version, such as "acquire --ttl".
type facts map[string]bool

// wantKept fails the test for each fact about the release that no longer holds.
func wantKept(t *testing.T, released, current facts) {
	t.Helper()
	for _, fact := range slices.Sorted(maps.Keys(released)) {
		if !current[fact] {
			t.Errorf("missing or changed: %s", fact)
		}
	}
}

// wantExamples guards against a collector that has stopped finding anything.
func wantExamples(t *testing.T, released facts, examples ...string) {
	t.Helper()
	for _, fact := range examples {
		if !released[fact] {
			t.Fatalf("%q is not among the facts: %q", fact, slices.Sorted(maps.Keys(released)))
		}
	}
}

// walkJSON visits every scalar in a sequence of JSON values.
func walkJSON(t *testing.T, text string, visit func(path string, value any)) {
	t.Helper()
	var walk func(string, any)
	walk = func(path string, value any) {
		switch value := value.(type) {
		case map[string]any:
			for name, field := range value {
				walk(path+"."+name, field)
			}
		case []any:
			for i, item := range value {
				walk(fmt.Sprintf("%s[%d]", path, i), item)
			}
		default:
			visit(path, value)
		}
	}
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	for decoder.More() {
		var value any
		if err := decoder.Decode(&value); err != nil {
			t.Fatalf("Decode(%q): %v", text, err)
		}
		walk("", value)
	}
}

// server is a cluster of one node.
type server struct {
	*clustertest.Cluster
	t *testing.T
}

func serve(t *testing.T, binary string, args ...string) server {
	t.Helper()
	return server{clustertest.Start(t, clustertest.Config{Binary: binary, Nodes: 1, Args: args}), t}
}

// restart kills the node and starts binary on its data directory.
func (s server) restart(binary string) {
	s.t.Helper()
	must(s.t, s.Kill(0))
	s.Use(0, binary)
	must(s.t, s.Start(0))
	s.AwaitReady(0)
}

// awaitNewestLevel waits until the node, which must be of this checkout, has raised the feature level.
func (s server) awaitNewestLevel() {
	s.t.Helper()
	testkit.Until(s.t, "the newest feature level", func() bool {
		view, err := s.View(s.t.Context(), 0)
		return err == nil && view.FeatureLevel == fsm.NewestLevel
	})
}

// call sends a request that must succeed, with an idempotency key unless key is empty. It repeats a read or a keyed
// request during an election.
func (s server) call(method, path, key, body string) (text string) {
	s.t.Helper()
	testkit.Eventually(s.t, method+" "+path, func() error {
		req, err := http.NewRequestWithContext(s.t.Context(), method, s.Endpoint(0)+path, strings.NewReader(body))
		must(s.t, err)
		req.Close = true // the node may be restarted before the next request
		req.Header.Set("Content-Type", "application/json")
		if key != "" {
			req.Header.Set("Idempotency-Key", key)
		}
		resp, err := http.DefaultClient.Do(req)
		must(s.t, err)
		defer resp.Body.Close()
		content, err := io.ReadAll(resp.Body)
		text = string(content)
		if resp.StatusCode == http.StatusServiceUnavailable && (method == "GET" || key != "") {
			return errors.New(text)
		}
		if err != nil || resp.StatusCode >= 300 {
			s.t.Fatalf("%s %s: %s %s %v", method, path, resp.Status, text, err)
		}
		return nil
	})
	return text
}

// cli runs a command that must succeed against the server.
func (s server) cli(binary string, args ...string) string {
	s.t.Helper()
	return output(s.t, binary, append(args, "--endpoints", s.Endpoint(0))...)
}

func output(t *testing.T, binary string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Env = []string{}
	return strings.TrimSpace(testkit.Run(t, cmd))
}

// field returns the scalar at a path such as ".token", or "".
func field(t *testing.T, text, path string) (found string) {
	t.Helper()
	walkJSON(t, text, func(at string, value any) {
		if at == path {
			found = fmt.Sprint(value)
		}
	})
	return found
}
