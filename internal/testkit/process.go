package testkit

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// Output collects text, and can be read while it is written.
type Output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *Output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *Output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// Run returns the standard output of a command that must succeed.
func Run(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	var stderr Output
	if cmd.Stderr == nil {
		cmd.Stderr = &stderr
	}
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

// Process is a child process that does not outlive its test.
type Process struct {
	Cmd    *exec.Cmd
	Output *Output         // standard output and standard error, unless Cmd sends them elsewhere
	Done   <-chan struct{} // closed when the process has exited
}

// Start runs a command until it exits or the test ends. If the test fails, it logs the end of the output.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	done := make(chan struct{})
	p := &Process{Cmd: cmd, Output: new(Output), Done: done}
	if cmd.Stdout == nil {
		cmd.Stdout = p.Output
	}
	if cmd.Stderr == nil {
		cmd.Stderr = p.Output
	}
	Must(t, cmd.Start())
	go func() {
		_ = cmd.Wait() // ProcessState has the result
		close(done)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // the process may have exited
		<-done
		if t.Failed() {
			t.Logf("output of %s:\n%s", cmd, Tail(p.Output.String()))
		}
	})
	return p
}

// Signal sends a signal to the process. To suspend the process, use Pause instead of sending SIGSTOP.
func (p *Process) Signal(t testing.TB, s os.Signal) {
	t.Helper()
	if err := p.Cmd.Process.Signal(s); err != nil {
		t.Fatalf("send %v to %s: %v", s, p.Cmd, err)
	}
}

// Wait returns the exit code, which is -1 if a signal killed the process.
func (p *Process) Wait(t testing.TB) int {
	t.Helper()
	select {
	case <-p.Done:
	case <-time.After(Patience):
		t.Fatalf("waited %v for %s to exit", Patience, p.Cmd)
	}
	return p.Cmd.ProcessState.ExitCode()
}

// Await is [Until] for an event that the process causes. It ends the test at once if the process exits without it.
func (p *Process) Await(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Until(t, what, func() bool {
		select {
		case <-p.Done:
			if !holds() {
				t.Fatalf("waited for %s, but %s ended with %v", what, p.Cmd, p.Cmd.ProcessState)
			}
			return true
		default:
			return holds()
		}
	})
}

// AwaitOutput waits until the process has printed text at least count times.
func (p *Process) AwaitOutput(t testing.TB, text string, count int) {
	t.Helper()
	p.Await(t, "the output "+text, func() bool { return strings.Count(p.Output.String(), text) >= count })
}

// Tail returns as many of the last lines of a log as a failure message should show.
func Tail(log string) string {
	lines := strings.Split(strings.TrimRight(log, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-80):], "\n")
}
