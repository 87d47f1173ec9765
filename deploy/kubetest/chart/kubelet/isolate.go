package kubelet

import (
	"log"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/highwater/highwater/deploy/kubetest/controlplane"
)

// isolated is the variable that marks the process that Isolate has started.
const isolated = "HIGHWATER_KUBETEST_ISOLATED"

// Isolate runs the test binary again, in new network, mount and PID namespaces, and returns only in that process. So the
// machine's network and firewall play no part, and no pod, mount or temporary file outlives the tests.
//
// Call it first in TestMain. prepare runs beforehand, for work that needs the machine's network.
func Isolate(prepare func() error) {
	if os.Getenv(isolated) != "" {
		if err := shell("ip link set lo up"); err != nil {
			log.Fatal(err)
		}
		return
	}
	if err := prepare(); err != nil {
		log.Fatal(err)
	}
	temp, err := os.MkdirTemp("", "highwater-kubetest-")
	if err != nil {
		log.Fatal(err)
	}
	cmd := controlplane.Command("unshare",
		append([]string{"--net", "--pid", "--mount-proc", "--kill-child"}, os.Args...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), isolated+"=1", "TMPDIR="+temp), os.Stdout, os.Stderr
	err = runUntilSignal(cmd)
	os.RemoveAll(temp)
	if cmd.ProcessState == nil {
		log.Fatal(err)
	}
	os.Exit(cmd.ProcessState.ExitCode())
}

// runUntilSignal kills the command if this process is interrupted.
func runUntilSignal(cmd *exec.Cmd) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		<-signals
		cmd.Process.Kill()
	}()
	return cmd.Wait()
}
