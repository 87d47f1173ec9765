//go:build unix

package chaos

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// maxCommandOutput is how many bytes from the end of a fault command's output are kept in the run's history.
const maxCommandOutput = 4 << 10

// errCutShort is the error of a command that the run had to stop.
var errCutShort = fmt.Errorf("it was still running %v after the end of the run", commandTime)

// commandFault returns a fault that runs the user's shell command, which must both inject a failure and repair it. The
// output goes to a new file in dir. A command that still runs when repairCtx is cancelled gets SIGTERM.
func commandFault(repairCtx context.Context, dir, command string, tolerated bool) fault {
	return fault{kind: command, tolerated: tolerated, inject: func(episode, context.Context) (string, error) {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return "", err
		}
		// The output goes to a file, because a process that the command leaves running inherits it. A pipe would break
		// when the run exits.
		output, err := os.CreateTemp(dir, time.Now().Format("150405-*.log"))
		if err != nil {
			return "", err
		}
		defer output.Close()
		err = runCommand(repairCtx, command, output)
		return tailOf(output), err
	}}
}

// runCommand waits for the shell to exit, and not for the processes that it has started in the background.
func runCommand(ctx context.Context, command string, output *os.File) error {
	// Give the shell an empty pipe as stdin, not /dev/null. terminateForeground recognizes the shell's foreground
	// commands by that pipe.
	input, unused, err := os.Pipe()
	if err != nil {
		return err
	}
	defer input.Close()
	if err := unused.Close(); err != nil {
		return err
	}
	sh := exec.CommandContext(ctx, "sh", "-c", command)
	sh.Stdin, sh.Stdout, sh.Stderr = input, output, output
	sh.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // keeps the terminal's Ctrl-C away
	sh.Cancel = func() error { return terminateForeground(sh.Process.Pid, input) }
	sh.WaitDelay = 2 * time.Second
	if err = sh.Run(); err != nil && ctx.Err() != nil {
		return errCutShort
	}
	return err
}

// terminateForeground sends SIGTERM to a shell and to the commands that it waits for, but not to a node that it has
// restarted in the background. They all share a process group, so it tells them apart by their stdin: a foreground
// command inherits input, and POSIX gives a background command /dev/null. Without /proc, the whole group gets the
// signal.
func terminateForeground(shell int, input *os.File) error {
	inputs, _ := filepath.Glob("/proc/[0-9]*/fd/0")
	ours, err := input.Stat()
	if err != nil || len(inputs) == 0 {
		return syscall.Kill(-shell, syscall.SIGTERM)
	}
	err = syscall.Kill(shell, syscall.SIGTERM) // the shell first, so that it does not continue with its next command
	for _, path := range inputs {
		pid, _ := strconv.Atoi(strings.Split(path, "/")[2])
		if group, err := syscall.Getpgid(pid); err != nil || group != shell || pid == shell {
			continue
		}
		if theirs, err := os.Stat(path); err == nil && os.SameFile(ours, theirs) {
			_ = syscall.Kill(pid, syscall.SIGTERM) // the process may have exited
		}
	}
	return err
}

// tailOf returns the end of a file, without moving the offset that it shares with the processes that write it.
func tailOf(file *os.File) string {
	info, err := file.Stat()
	var text []byte
	if err == nil {
		text, err = io.ReadAll(io.NewSectionReader(file, max(0, info.Size()-maxCommandOutput), maxCommandOutput))
	}
	if err != nil {
		return fmt.Sprintf("reading its output: %v", err)
	}
	return strings.ToValidUTF8(strings.TrimSpace(string(text)), "\uFFFD")
}
