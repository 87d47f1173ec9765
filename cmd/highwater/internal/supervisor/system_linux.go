package supervisor

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	hasSubreaper = true
	sharedClock  = unix.CLOCK_BOOTTIME // a monotonic clock that keeps running during a system suspend
)

// executable names the running binary, even after an upgrade has replaced the file.
func executable() (string, error) { return "/proc/self/exe", nil }

// setProcessName sets the name that ps and top show. A process that was started from /proc/self/exe is otherwise called
// "exe".
func setProcessName(name string) { _ = os.WriteFile("/proc/self/comm", []byte(name), 0) }

// setSubreaper makes this process adopt its orphaned descendants.
func setSubreaper(on bool) {
	var flag uintptr
	if on {
		flag = 1
	}
	// Ignore the error, because every Linux since 3.4 supports this call.
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, flag, 0, 0, 0)
}

// jobAttributes makes the kernel kill the job's command when its parent, the watchdog process, dies. That is needed if
// the process that renews the lease dies at the same time, and so cannot kill the job.
func jobAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

func listProcesses() ([]process, error) {
	if self, _ := os.Readlink("/proc/self"); self != strconv.Itoa(os.Getpid()) {
		return nil, errors.New("/proc is not mounted for this PID namespace")
	}
	entries, err := os.ReadDir("/proc")
	var table []process
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil {
			if p, ok := findProcess(pid); ok {
				table = append(table, p)
			}
		}
	}
	return table, err
}

func findProcess(pid int) (process, bool) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // empty if the process is gone
	return parseStat(pid, string(stat))
}

// parseStat reads the format of proc_pid_stat(5). The name in parentheses can contain any character.
func parseStat(pid int, stat string) (process, bool) {
	const state, parent, group, session, threads = 0, 1, 2, 3, 17
	head, tail, _ := strings.CutLast(stat, ")")
	_, name, _ := strings.Cut(head, "(")
	fields := strings.Fields(tail)
	if len(fields) <= threads {
		return process{}, false
	}
	number := func(field int) int {
		n, _ := strconv.Atoi(fields[field])
		return n
	}
	return process{
		pid: pid, parent: number(parent), group: number(group), session: number(session), name: name,
		exited: fields[state] == "Z" && number(threads) <= 1, // a zombie main thread can have live threads
	}, true
}

// isIgnored reports whether this process ignores sig. Unlike signal.Ignored, it also knows the job control signals.
func isIgnored(sig syscall.Signal) bool { return readSignalSet(os.Getpid(), "SigIgn").has(sig) }

// readSignalSet returns a field of proc_pid_status(5), or the empty set if the process is gone.
func readSignalSet(pid int, field string) (set signalSet) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, value, _ := strings.Cut(string(status), "\n"+field+":")
	_, _ = fmt.Sscanf(value, "%x", &set)
	return set
}
