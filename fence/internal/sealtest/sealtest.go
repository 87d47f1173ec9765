// Package sealtest checks highwater lock --seal on any kind of target.
package sealtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// Run runs a job that writes nothing on a slot of the pool "exports", and expects guard to reject older tokens
// afterwards. target should have only a writer's privileges. env is the command's whole environment.
func Run(t *testing.T, target string, env []string, guard fence.Sealer) {
	t.Helper()
	binary := testbin.Current(t)
	endpoint := StartCluster(t, binary)
	var token int64
	for range 2 { // so that there is an older token
		lock := exec.CommandContext(t.Context(), binary, "lock", "exports", "--limit", "2", "--seal", target,
			"--endpoints", endpoint, "--", "/bin/sh", "-c", "echo $FENCING_TOKEN")
		lock.Env = append([]string{"HOME=" + t.TempDir()}, env...)
		out, err := lock.CombinedOutput()
		if _, unparsed := fmt.Sscanln(string(out), &token); err != nil || unparsed != nil {
			t.Fatalf("%s: %v\n%s", lock, err, out)
		}
	}
	err := guard.Seal(fence.WithToken(t.Context(), fence.Token{Resource: "exports/0", Number: token - 1}))
	if stale, ok := errors.AsType[*fence.StaleTokenError](err); !ok || stale.HighWater != token {
		t.Errorf("an older token: %v, want a rejection by the mark %d", err, token)
	}
}

// StartCluster runs one node until the test ends, and returns its URL.
func StartCluster(t *testing.T, binary string) string {
	ctx, stop := context.WithCancel(t.Context())
	dev := exec.CommandContext(ctx, binary, "dev", "--nodes", "1", "--port", "0", "--json")
	dev.Cancel = func() error { return dev.Process.Signal(os.Interrupt) }
	out, err := dev.StdoutPipe()
	if err == nil {
		err = dev.Start()
	}
	t.Cleanup(func() {
		stop()
		_ = dev.Wait()
	})
	var started struct{ Nodes []struct{ URL string } }
	if err == nil {
		err = json.NewDecoder(out).Decode(&started)
	}
	if err != nil {
		t.Fatal(err)
	}
	return started.Nodes[0].URL
}
