//go:build unix && !linux

package supervisor

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	hasSubreaper = false
	sharedClock  = unix.CLOCK_MONOTONIC
)

func executable() (string, error) { return os.Executable() }

func setProcessName(string) {}

func setSubreaper(bool) {}

func jobAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{} }

func listProcesses() ([]process, error) {
	ps := exec.Command("/bin/ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "state=", "-o", "comm=")
	out, err := ps.Output()
	var table []process
	for line := range strings.Lines(string(out)) {
		var p process
		var state string
		if _, err := fmt.Sscan(line, &p.pid, &p.parent, &p.group, &state); err == nil && p.pid != ps.Process.Pid {
			p.session, _ = unix.Getsid(p.pid)
			p.exited = state[0] == 'Z'
			p.name = strings.Join(strings.Fields(line)[4:], " ")
			table = append(table, p)
		}
	}
	return table, err
}

// findProcess always reports false on this system, so callers fall back to listProcesses.
func findProcess(int) (process, bool) { return process{}, false }

func isIgnored(sig syscall.Signal) bool { return signal.Ignored(sig) }

// witness tells whether a signal was sent to the whole process group. On this system, it assumes that the signals a
// terminal generates were sent to the whole process group, and others were not.
type witness struct{}

func newWitness() *witness { return &witness{} }

func (*witness) received(sig syscall.Signal) bool {
	return sig == syscall.SIGINT || sig == syscall.SIGQUIT || sig == syscall.SIGWINCH
}

func (*witness) close() signalSet { return 0 }
