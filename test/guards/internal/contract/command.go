package contract

import (
	"os/exec"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// Exit codes of the command line.
const (
	exitFailure = 1
	exitUsage   = 2
)

// command runs a fence command on the database, and returns its output. The command must succeed.
func (g *guard) command(args ...string) string {
	g.t.Helper()
	return guardtest.Fence(g.t, testbin.Current(g.t), nil, append(args, g.Target)...)
}

// attempt runs a fence command of a binary, and returns its output and exit code.
func (g *guard) attempt(binary string, args ...string) (string, int) {
	cmd := exec.CommandContext(g.t.Context(), binary, append(append([]string{"fence"}, args...), g.Target)...)
	out, _ := cmd.CombinedOutput() // the exit code is -1 if the command did not start
	return string(out), cmd.ProcessState.ExitCode()
}

// commandFails runs a fence command, and checks its exit code and that its output matches a pattern.
func (g *guard) commandFails(code int, pattern string, args ...string) {
	g.t.Helper()
	out, got := g.attempt(testbin.Current(g.t), args...)
	if got != code {
		g.t.Errorf("fence %q exited with %d, want %d:\n%s", args, got, code, out)
	}
	guardtest.WantText(g.t, out, pattern)
}

// cooperativeFlags returns the arguments that install a cooperative guard for the writer.
func (g *guard) cooperativeFlags() []string {
	if g.Embedded {
		return []string{"install", "--cooperative"}
	}
	return []string{"install", "--cooperative", "--writer", g.Account}
}
