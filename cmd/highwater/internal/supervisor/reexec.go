//go:build unix

package supervisor

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"
)

// watchdogName is the watchdog's argv[0]. It omits "highwater" so that "pkill highwater" spares the watchdog.
const watchdogName = "lock-watchdog"

// noOrders, in place of a file descriptor, makes a watchdog exit at once.
const noOrders = -1

func init() {
	if len(os.Args) != 2 || os.Args[0] != watchdogName {
		return
	}
	if fd, err := strconv.Atoi(os.Args[1]); err == nil {
		if fd != noOrders {
			setProcessName(watchdogName)
			runWatchdog(fd)
		}
		syscall.Exit(0) // os.Exit would sleep for a second under the race detector
	}
}

// watchdogCommand runs this executable as a watchdog that takes its orders from a file descriptor.
func watchdogCommand(fd int) *exec.Cmd {
	path, err := executable()
	return &exec.Cmd{Path: path, Args: []string{watchdogName, strconv.Itoa(fd)}, Err: err}
}
