//go:build unix

package testkit

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// Pausable prepares a command for [Pause], and returns it. Its process gets a process group of its own: if the shell
// that started a test exits, the kernel sends SIGHUP to every orphaned group that has a stopped process. Ctrl-C does
// not reach that group, so on Linux the process is killed when the test binary exits.
func Pausable(cmd *exec.Cmd) *exec.Cmd {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = !cmd.SysProcAttr.Setsid // Setsid already creates a new process group
	dieWithTest(cmd.SysProcAttr)
	return cmd
}

// Pause sends SIGSTOP to a process and, on Linux, waits until all of its threads have stopped. The signal wakes only
// one thread, which then stops the others. Until that thread is scheduled, they still read, write and send requests.
func Pause(t testing.TB, pid int) {
	t.Helper()
	if group, err := syscall.Getpgid(pid); err == nil && group == syscall.Getpgrp() {
		t.Fatalf("process %d is in the test's process group, want it started with testkit.Pausable", pid)
	}
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatalf("pause process %d: %v", pid, err)
	}
	Until(t, fmt.Sprintf("process %d to stop", pid), func() bool {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		return !slices.ContainsFunc(threads, running)
	})
}

// running reports whether the thread with the given stat file has neither stopped nor exited.
func running(path string) bool {
	stat, _ := os.ReadFile(path)
	// The state follows the thread's name, which is in parentheses and may itself contain any character.
	state := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	return len(state) > 0 && !bytes.ContainsAny(state[0], "TZX")
}
