package system

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
)

// Output runs a command in dir and returns its trimmed output. Canceling ctx kills it and its children.
func Output(ctx context.Context, dir string, command ...string) (string, error) {
	cmd, stderr := exec.CommandContext(ctx, command[0], command[1:]...), new(strings.Builder)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, environment(), stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	stdout, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(stdout)), nil
}
