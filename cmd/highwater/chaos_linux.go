package main

import (
	"context"
	"os"
	"os/exec"
	"syscall"
)

// The chaos command mounts file systems for the nodes, so that it can fill their disks. To mount without root, it runs
// itself again in new user and mount namespaces, with the function that init sets here. If the system forbids such
// namespaces, the command continues in this process, without disk faults.
func init() {
	const inside = "HIGHWATER_CHAOS_INSIDE"
	rerunWithMounts = func(ctx context.Context, self string) (did bool, err error) {
		if os.Geteuid() == 0 || os.Getenv(inside) != "" {
			return false, nil
		}
		again := exec.CommandContext(ctx, self, os.Args[1:]...)
		again.Cancel = func() error { return again.Process.Signal(syscall.SIGTERM) }
		again.Stdin, again.Stdout, again.Stderr = os.Stdin, os.Stdout, os.Stderr
		again.Env = append(os.Environ(), inside+"=1")
		again.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:   syscall.CLONE_NEWUSER,
			Unshareflags: syscall.CLONE_NEWNS,
			Setpgid:      true, // in its own process group, the child gets Ctrl-C only once, forwarded by this process
			UidMappings:  []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}},
			GidMappings:  []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}},
		}
		if again.Start() != nil {
			return false, nil
		}
		_ = again.Wait() // ProcessState has the result
		return true, exitStatus(again.ProcessState.ExitCode())
	}
}
