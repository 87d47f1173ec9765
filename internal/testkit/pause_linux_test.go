package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

func TestPausableProcessesDoNotOutliveAnInterruptedTest(t *testing.T) {
	if os.Getenv("TESTKIT_INTERRUPTED") != "" {
		var child *Process
		for range 2 { // one of them keeps running
			cmd := Pausable(exec.Command("sleep", "600"))
			cmd.Stdout = os.Stdout
			child = Start(t, cmd)
		}
		Pause(t, child.Cmd.Process.Pid)
		fmt.Println("paused")
		<-child.Done
		return
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), "TESTKIT_INTERRUPTED=1")
	test := Start(t, cmd)
	test.AwaitOutput(t, "paused", 1)
	test.Signal(t, syscall.SIGTERM) // a test in the background may ignore SIGINT
	// Wait returns only when its children have closed their output too.
	if code := test.Wait(t); code != -1 {
		t.Errorf("the test exited with %d, want it killed by the signal", code)
	}
}

func TestPauseReturnsOnlyWhenTheProcessHasStopped(t *testing.T) {
	cmd := Pausable(exec.CommandContext(t.Context(), "sleep", "600"))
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
