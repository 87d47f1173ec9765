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

// noOrders, if passed to watchdogCommand in place of a file descriptor, makes the started process exit at once.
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

// watchdogCommand returns a command that runs this executable as the watchdog, the process that starts the job and
// kills it before its lease expires. The watchdog receives this process's instructions on the file descriptor fd.
func watchdogCommand(fd int) *exec.Cmd {
	path, err := executable()
	return &exec.Cmd{Path: path, Args: []string{watchdogName, strconv.Itoa(fd)}, Err: err}
}
