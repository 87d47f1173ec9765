// Package clients tests the Go, Java, Python and TypeScript clients as processes, against real clusters.
package clients

import (
	"context"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

const patience = 3 * time.Minute // for any one event; only a failing test waits this long

// scratch is a directory that lasts for all tests.
var scratch string

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "worker" {
		goWorker(os.Args[2])
		return
	}
	var err error
	if scratch, err = os.MkdirTemp("", "highwater-clients"); err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(scratch)
	os.Setenv("PATH", filepath.Dir(nodeJS)+":"+os.Getenv("PATH"))
	m.Run()
}

func requires(t testing.TB, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil || testing.Short() {
			t.Skipf("requires %s; see scripts/install-test-tools", program)
		}
	}
}

// command returns a command that finds this checkout's CLI and Python package, and none of the user's settings.
func command(t testing.TB, env []string, args ...string) *exec.Cmd {
	source, err := filepath.Abs("python/src")
	must(t, err)
	bin := filepath.Dir(testbin.Current(t))
	ctx, cancel := context.WithTimeout(t.Context(), 5*patience) // a server lasts for its whole test
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = patience
	cmd.Env = slices.Concat(
		slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "HIGHWATER_") }),
		[]string{"PATH=" + bin + ":" + os.Getenv("PATH"), "PYTHONPATH=" + source, "PYTHONUNBUFFERED=1"},
		env,
	)
	return cmd
}

// run returns the standard output of a command that must succeed.
func run(t testing.TB, env []string, args ...string) string {
	t.Helper()
	cmd := command(t, env, args...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func eventually(t testing.TB, what string, happened func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !happened(); time.Sleep(25 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
