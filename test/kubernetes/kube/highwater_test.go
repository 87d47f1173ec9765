//go:build kubernetes

package tests

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/test/kubernetes/controlplane"
)

var must = testkit.Must

func await[T any](t testing.TB, what string, c <-chan T) T {
	t.Helper()
	select {
	case value := <-c:
		return value
	case <-time.After(testkit.Patience):
		t.Fatalf("waited %v for %s", testkit.Patience, what)
		panic("unreachable")
	}
}

func build(t *testing.T, dir, pkg string) string {
	binary := filepath.Join(t.TempDir(), "program")
	testkit.Run(t, exec.Command("go", "build", "-C", dir, "-buildvcs=false", "-ldflags=-s -w", "-o", binary, pkg))
	return binary
}

// start runs a program with additional environment variables.
func start(t *testing.T, env []string, program string, args ...string) *testkit.Process {
	cmd := controlplane.Command(program, args...)
	cmd.Env = append(os.Environ(), env...)
	return testkit.Start(t, testkit.Pausable(cmd))
}

type highwater struct {
	*client.Client
	endpoints []string
	nodes     *clustertest.Cluster
}

func startHighwater(t *testing.T, size int) *highwater {
	// With this flag, the node itself ends no frozen standby's wait.
	nodes := clustertest.Start(t, clustertest.Config{Nodes: size, Args: []string{"--max-wait", "1h"}})
	return &highwater{nodes.Client(), nodes.Endpoints(), nodes}
}

// awaitStandby returns when a replica waits for the lock.
func (h *highwater) awaitStandby(t *testing.T, name string) {
	t.Helper()
	testkit.Eventually(t, "a standby of "+name, func() error {
		if queue, err := h.Queue(t.Context(), "controllers/"+name); len(queue) == 0 {
			return fmt.Errorf("the queue is empty: %v", err)
		}
		return nil
	})
}
