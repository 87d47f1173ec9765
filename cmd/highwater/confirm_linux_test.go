package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestCommandsAskBeforeTheyEnlargeSmallNumbers(t *testing.T) {
	t.Parallel()
	const warning = "permanently makes"
	n, at := startAlone(t)
	// onTerminal runs a command that must warn, or else neither warn nor ask.
	onTerminal := func(reply string, warns bool, wantCode int, args ...string) {
		t.Helper()
		screen, program := terminal(t)
		cmd := exec.CommandContext(t.Context(), command(t), args...)
		cmd.Stdin, cmd.Stderr = program, program
		io.WriteString(screen, reply+"\n")
		err := cmd.Run()
		program.Close()
		shown, _ := io.ReadAll(screen) // ends with EIO
		before, _, _ := strings.Cut(string(shown), "[y/N]")
		if cmd.ProcessState.ExitCode() != wantCode || strings.Contains(before, warning) != warns {
			t.Fatalf("%s: %v, want exit code %d and a warning: %v\n%s", args, err, wantCode, warns, shown)
		}
	}
	backup := filepath.Join(t.TempDir(), "backup")
	expect(t, exitDone, "", "sequence", "start", "s", "1000", at)
	expect(t, exitDone, "1000", "next", "s", at)
	expect(t, exitDone, "intact", "snapshot", "save", backup, at)

	onTerminal("n", false, exitDone, "floor", "--at-least=5", at)
	onTerminal("", true, exitFailed, "floor", "--at-least=2147483647", at)
	onTerminal("n", true, exitFailed, "snapshot", "restore", backup, "--token-floor=6", at)
	expect(t, exitUsage, warning, "snapshot", "restore", backup, at) // before the user adds --yes
	expect(t, exitUsage, "is required without a terminal", "floor", "--at-least=2147483647", "--json", at)
	expect(t, exitDone, "last token 5\n", "floor", at)

	n.kill(0)
	empty := filepath.Join(t.TempDir(), "empty")
	onTerminal("n", true, exitFailed, "recover", "--node-id=n1", "--data-dir", empty, "--from-backup", backup)
	if _, err := os.Stat(empty); err == nil {
		t.Error("a declined rebuild created its directory")
	}
	recovery := []string{"recover", "--node-id=n1", "--data-dir", n.DataDir(0)}
	onTerminal("n", true, exitFailed, recovery...)
	onTerminal("n", true, exitDone, append(recovery, "--dry-run")...)
	expect(t, exitUsage, "--yes: is required without a terminal", recovery...)
	expect(t, exitDone, warning, append(recovery, "--yes")...)
	onTerminal("n", false, exitDone, recovery...)

	n.restart(0)
	onTerminal("n", true, exitFailed, "sequence", "start", "s", "3000000000", at)
	expect(t, exitUsage, "--yes: is required without a terminal", "sequence", "start", "s", "3000000000", at)
	onTerminal("y", true, exitDone, "sequence", "start", "s", "3000000000", at)
	expect(t, exitDone, warning, "snapshot", "restore", backup, "--other-cluster", "--yes", at)
	onTerminal("n", true, exitDone, "sequence", "start", "s", "471377774903296", "--yes", at)
}
