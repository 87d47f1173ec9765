package nodes

import (
	"log"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/highwater/highwater/internal/testkit"
)

// isolated is the variable that test/kubernetes/testbed/isolate sets for its command.
const isolated = "HIGHWATER_ISOLATED"

// Isolate runs the test binary again under test/kubernetes/testbed/isolate, and returns only in that process. So the tests have no route
// out, and no pod, mount, cgroup or temporary file outlives them.
//
// Call it first in TestMain. prepare runs beforehand, for work that needs the machine's network. It can leave files in
// dir, which becomes [os.TempDir].
func Isolate(prepare func(dir string) error) {
	if os.Getenv(isolated) != "" {
		return
	}
	dir, err := os.MkdirTemp("", "highwater-kubetest-")
	if err != nil {
		log.Fatal(err)
	}
	cmd := exec.Command(testkit.Path("test/kubernetes/testbed/isolate"), os.Args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "TMPDIR="+dir), os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err = prepare(dir); err == nil {
		err = runUntilSignal(cmd)
	}
	os.RemoveAll(dir)
	if cmd.ProcessState == nil {
		log.Fatal(err)
	}
	os.Exit(cmd.ProcessState.ExitCode())
}

// runUntilSignal terminates the command if this process is interrupted.
func runUntilSignal(cmd *exec.Cmd) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		<-signals
		cmd.Process.Signal(syscall.SIGTERM)
	}()
	return cmd.Wait()
}
