package system

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"syscall"

	"github.com/highwater/highwater/test/bench/load"
)

// Output runs a command in dir and returns its trimmed output. Canceling ctx kills it and its children.
func Output(ctx context.Context, dir string, command ...string) (string, error) {
	cmd, stderr := prepare(ctx, dir, command)
	stdout, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(stdout)), nil
}

// Task runs a command that prints one result a line.
func Task(command []string) load.Task {
	return func(ctx context.Context, report func(load.Result)) error {
		cmd, stderr := prepare(ctx, "", command)
		stdout, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			return err
		}
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			report(load.Result(lines.Text()))
		}
		if err := cmd.Wait(); err != nil {
			return fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, stderr)
		}
		return nil
	}
}

func prepare(ctx context.Context, dir string, command []string) (_ *exec.Cmd, stderr *strings.Builder) {
	cmd, stderr := exec.CommandContext(ctx, command[0], command[1:]...), new(strings.Builder)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, environment(), stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd, stderr
}
