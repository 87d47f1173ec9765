package main

import (
	"flag"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/highwater/highwater/internal/testkit"
)

// TestMain makes this test binary act as the command when it is started under the name highwater. Nodes and jobs then
// need no second binary, and have the race detector if the tests do.
func TestMain(m *testing.M) {
	// Under -race, every child process would otherwise sleep for a second before it exits.
	os.Setenv("GORACE", "atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	flag.Set("test.parallel", "4") // only the default: these tests mostly wait
	testscript.Main(m, map[string]func(){"highwater": main})
}

var must = testkit.Must

// command returns the path of this test binary under the name highwater.
func command(t *testing.T) string {
	t.Helper()
	testkit.SkipIfShort(t, "starts the binary")
	path, err := exec.LookPath("highwater")
	must(t, err)
	return path
}

// start runs highwater in a process of its own.
func start(t *testing.T, args ...string) *testkit.Process {
	t.Helper()
	return testkit.Start(t, exec.Command(command(t), args...))
}

// startIn runs any program in a directory.
func startIn(t *testing.T, dir, program string, args ...string) *testkit.Process {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	return testkit.Start(t, cmd)
}

// runLine runs a command line in this process.
func runLine(t *testing.T, args ...string) (code int, output string) {
	var out testkit.Output
	return run(t.Context(), args, &out, &out), out.String()
}

// expect is runLine for a command whose exit code and a part of whose output are known.
func expect(t *testing.T, wantCode int, want string, args ...string) (output string) {
	t.Helper()
	code, output := runLine(t, args...)
	if code != wantCode || !strings.Contains(output, want) {
		t.Fatalf("highwater %q: exit code %d, want %d and %q in:\n%s", args, code, wantCode, want, output)
	}
	return output
}
