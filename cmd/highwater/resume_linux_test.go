package main

import (
	"io"
	"os/exec"
	"strings"
	"testing"
)

func TestResumeAsksOnATerminalIfNoRecoveryWasFinished(t *testing.T) {
	t.Parallel()
	n, at := startAlone(t, "--paused")
	onTerminal := func(reply string, wantCode int, flags ...string) {
		t.Helper()
		screen, program := terminal(t)
		cmd := exec.CommandContext(t.Context(), command(t), append([]string{"resume", at}, flags...)...)
		cmd.Stdin, cmd.Stderr = program, program
		io.WriteString(screen, reply+"\n")
		err := cmd.Run()
		program.Close()
		shown, _ := io.ReadAll(screen) // ends with EIO
		if cmd.ProcessState.ExitCode() != wantCode || !strings.Contains(string(shown), unfinished) {
			t.Fatalf("resume %s with the reply %q: %v, want exit code %d and a warning\n%s", flags, reply, err, wantCode, shown)
		}
	}
	onTerminal("", exitFailed)
	wantPaused(t, n.client(0))
	onTerminal("y", exitDone)
	expect(t, exitDone, "1\n", "next", "s", at)
	n.restart(0, "--paused")
	onTerminal("n", exitDone, "--yes")
	expect(t, exitDone, "2\n", "next", "s", at)
}
