//go:build unix

package launcher

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// Process is a child process. Its signals cannot hit a reused process ID, because package os sends none after Wait.
type Process struct {
	cmd    *exec.Cmd
	done   chan struct{}
	paused atomic.Bool
}

// spawn starts every child from one locked thread, because Pdeathsig is bound to the thread that created the child.
var spawn = sync.OnceValue(func() chan func() {
	work := make(chan func())
	go func() {
		runtime.LockOSThread()
		for f := range work {
			f()
		}
	}()
	return work
})

// StartProcess runs a program and appends its output to the file at logPath. It removes the HIGHWATER_ variables, which
// would act as flags.
func StartProcess(binary, logPath string, args ...string) (*Process, error) {
	log, err := openLog(logPath)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	return startProcess(binary, log, args...)
}

func openLog(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
}

func startProcess(binary string, log *os.File, args ...string) (*Process, error) {
	cmd := exec.Command(binary, args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "HIGHWATER_") })
	cmd.SysProcAttr = dieWithParent()
	started := make(chan error)
	spawn() <- func() { started <- cmd.Start() }
	if err := <-started; err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, done: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // ProcessState says how the process ended
		close(p.done)
	}()
	return p, nil
}

// Signal sends a signal. It does nothing, without an error, if the process has exited.
func (p *Process) Signal(s syscall.Signal) error {
	err := p.cmd.Process.Signal(s)
	if errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("signal %v to process %d: %w", s, p.cmd.Process.Pid, err)
	}
	switch s {
	case syscall.SIGSTOP:
		p.paused.Store(true)
	case syscall.SIGCONT:
		p.paused.Store(false)
	}
	return nil
}

// Done is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Running reports whether the process has not exited.
func (p *Process) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Paused reports whether the process was stopped by Signal(SIGSTOP).
func (p *Process) Paused() bool { return p.paused.Load() }

// Pid is the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// ExitCode returns the exit code, or -1 if a signal killed the process. It is valid only after Done.
func (p *Process) ExitCode() int { return p.cmd.ProcessState.ExitCode() }
