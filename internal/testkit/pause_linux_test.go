package testkit

import (
	"os/exec"
	"syscall"
	"testing"
)

func TestPauseReturnsOnlyWhenTheProcessHasStopped(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	for round := range 100 {
		Pause(t, cmd.Process.Pid)
		var status syscall.WaitStatus
		_, err := syscall.Wait4(cmd.Process.Pid, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		if err != nil || !status.Stopped() {
			t.Fatalf("round %d: the kernel reports no stop: status %#x, %v", round, status, err)
		}
		if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
}
