//go:build unix

package supervisor

import (
	"encoding/gob"
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pollInterval bounds the delay in noticing changes that cause no event: a resume from system suspend, and a call to
// setsid.
const pollInterval = 100 * time.Millisecond

// watchdog is the parent of the command.
type watchdog struct {
	Job
	job            tree
	group, session int // the process group and session of the process that started the watchdog

	pid       int // the command's PID; zero once the command is reaped
	status    syscall.WaitStatus
	straggler process // the process last seen running after the command exited

	deadline    time.Duration
	terminating bool
	leftBehind  *LeftBehind // a process that had outlived the command when the job's termination began, if any
}

// runWatchdog is the watchdog process. It must run on the main thread, to which the parent-death signal is tied.
func runWatchdog(fd int) {
	syscall.CloseOnExec(fd)
	conn := os.NewFile(uintptr(fd), "supervisor")
	reports, orders := gob.NewEncoder(conn), receive[order](conn)
	send := func(r report) { _ = reports.Encode(r) } // ignore errors: if the supervisor has died, the channel orders closes

	// Catch signals now. Until the job starts, the watchdog is in the process group of the process that started it, and
	// must survive signals to that group.
	catchSignals()
	for _, sig := range []syscall.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU} {
		if !isIgnored(sig) {
			discard(sig)
		}
	}
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	setSubreaper(true)
	send(report{})

	first, ok := <-orders
	if !ok {
		return
	}
	w := &watchdog{Job: *first.Job, deadline: first.Deadline}
	last := report{Done: true}
	if first.Stop || w.deadline-now() <= w.TermMargin {
		last.Result.LeaseEnded = true
	} else if err := w.start(first.OwnGroup); err != nil {
		last.Errno = syscall.EINVAL
		errors.As(err, &last.Errno)
	} else {
		send(report{PID: w.pid})
		last = w.watch(orders, children)
	}
	send(last)
}

func (w *watchdog) start(ownGroup bool) (err error) {
	w.group, _ = unix.Getpgid(0) // cannot fail for the calling process
	w.session, _ = unix.Getsid(0)
	attr := &syscall.ProcAttr{Env: w.Env, Files: []uintptr{0, 1, 2}, Sys: jobAttributes()}
	if !ownGroup {
		attr.Sys.Pgid = w.group
	}
	// Leave the caller's process group before starting the command, so that no signal to that group can hit the
	// watchdog while the command runs. The exception is a group that belongs to an outer PID namespace. It has no ID
	// here, so the command can join it only by inheriting it from the watchdog.
	if ownGroup || w.group != 0 {
		if err := leaveGroup(); err != nil {
			return err
		}
		attr.Sys.Setpgid = true
	}
	w.pid, err = syscall.ForkExec(w.Path, w.Args, attr)
	if err == syscall.ENOEXEC { // fall back to the shell, as execvp(3) does
		w.pid, err = syscall.ForkExec("/bin/sh", append([]string{"/bin/sh", w.Path}, w.Args[1:]...), attr)
	}
	if err != nil {
		return err
	}
	if ownGroup {
		w.job.group = w.pid
	}
	// Leave the session too, now that the command has inherited it. If the watchdog stayed, the kernel would never
	// treat the job's process group as orphaned. Ctrl-Z would then suspend the job even if there is no shell to resume
	// it.
	_, _ = syscall.Setsid() // fails only for a group leader
	return nil
}

// leaveGroup moves this process to a new process group. A short-lived child creates the group, so that this process is
// not its leader: the watchdog calls setsid later, which fails for a group's leader.
func leaveGroup() error {
	leader := watchdogCommand(noOrders)
	leader.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := leader.Start(); err != nil {
		return err
	}
	err := syscall.Setpgid(0, leader.Process.Pid) // the group exists until its leader is reaped
	_ = leader.Process.Kill()
	_ = leader.Wait()
	return err
}

// watch returns when the job has finished or has been killed.
func (w *watchdog) watch(orders <-chan order, children <-chan os.Signal) report {
	for {
		left := w.deadline - now()
		if left <= w.KillMargin {
			return w.kill()
		}
		if w.finished() {
			return w.outcome()
		}
		wait := left - w.TermMargin
		if wait <= 0 {
			w.terminate()
			wait = w.deadline - now() - w.KillMargin
		}
		if !hasSubreaper && w.pid == 0 {
			// The command has exited, so stop listening for SIGCHLD. The only children from now on are the ps processes
			// that scan the process table, and each of their exits would cause another scan.
			children = nil
		}
		select {
		case <-time.After(min(wait, pollInterval)):
		case <-children:
		case o, callerAlive := <-orders:
			if !callerAlive {
				return w.kill()
			}
			w.obey(o)
		}
	}
}

func (w *watchdog) obey(o order) {
	if !w.terminating || o.Deadline < w.deadline {
		w.deadline = o.Deadline
	}
	if o.Stop && w.deadline-now() > w.KillMargin {
		w.terminate()
	}
	if o.Signal != 0 {
		w.job.signal(o.Signal, func(p process) bool {
			return !w.detached(p) && !(o.SkipGroup && p.group == w.group)
		})
	}
}

func (w *watchdog) detached(p process) bool { return p.session != w.session && p.pid != w.pid }

func (w *watchdog) terminate() {
	if !w.terminating {
		w.beginTermination()
		w.job.signal(syscall.SIGTERM, everyProcess)
	}
}

// beginTermination marks the job as terminating. If the command has already exited, it records in w.leftBehind a
// process that has kept the job running.
func (w *watchdog) beginTermination() {
	if !w.terminating && w.pid == 0 && w.straggler.pid != 0 {
		w.leftBehind = &LeftBehind{PID: w.straggler.pid, Name: w.straggler.name, Code: w.code()}
	}
	w.terminating = true
}

func (w *watchdog) kill() report {
	w.beginTermination()
	if hasSubreaper && w.pid != 0 && w.job.group != 0 {
		_ = syscall.Kill(-w.job.group, syscall.SIGKILL) // usually the whole job, and faster than a scan
	}
	killed := w.job.kill(func() bool { return !w.reap() })
	return report{Done: true, Result: Result{Started: true, LeaseEnded: true, Survivors: !killed, LeftBehind: w.leftBehind}}
}

// reap collects the children that have exited, and reports whether any are left.
func (w *watchdog) reap() bool {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if pid <= 0 {
			return err != syscall.ECHILD
		}
		if pid == w.pid {
			w.pid, w.status = 0, status
		}
	}
}

// finished reports whether no process needs the lease any more.
func (w *watchdog) finished() bool {
	for range confirmingScans {
		children := w.reap()
		if hasSubreaper && !children {
			return true
		}
		if w.pid != 0 || w.stragglerRuns() {
			return false
		}
		members, err := w.job.members()
		// If the scan failed, or missed children that are known to exist, assume that the job still runs.
		if err != nil || children && len(members) == 0 {
			return false
		}
		for _, p := range members {
			if w.needsLease(p) {
				w.straggler = p
				return false
			}
		}
	}
	return true
}

func (w *watchdog) needsLease(p process) bool { return w.terminating || !w.detached(p) }

// stragglerRuns reports whether the process that was last seen running after the command exited still runs. Checking
// that one process saves a scan of the whole process table at each poll.
func (w *watchdog) stragglerRuns() bool {
	p, ok := findProcess(w.straggler.pid)
	return ok && p == w.straggler
}

func (w *watchdog) outcome() report {
	r := report{Done: true, Result: Result{Started: true, Code: w.code(), LeaseEnded: w.terminating, LeftBehind: w.leftBehind}}
	if w.status.Signaled() {
		r.Signal = w.status.Signal()
	}
	return r
}

// code returns the exit code of the command, or 128 plus the number of the signal that killed it.
func (w *watchdog) code() int {
	if w.status.Signaled() {
		return 128 + int(w.status.Signal())
	}
	return w.status.ExitStatus()
}
