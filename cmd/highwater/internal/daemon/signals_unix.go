//go:build unix

package daemon

import (
	"os"
	"syscall"
)

var (
	// outputSignals would kill or suspend the process because of a write to stdout or stderr.
	outputSignals = []os.Signal{syscall.SIGPIPE, syscall.SIGTTOU}
	userSignals   = []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2}
)
