// Package daemon runs database servers for tests. A server exits with the test process, even if the test process is
// killed.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// Process is a running server. Its parent is a shell, which signals the server when a pipe from the test process
// closes.
type Process struct {
	pipe io.Closer
	done chan struct{}
}

// Start runs a server, with its output in the file "log", and waits until ping succeeds. signal is the name of the
// signal that stops the server. If the server started but is not ready, Start returns both the process and an error.
func (h Home) Start(signal string, ping func(context.Context) error, command ...string) (*Process, error) {
	script := `"$@" >>log 2>&1 & pid=$!
		(cat; kill -` + signal + ` $pid) <&3 & killer=$!
		wait $pid; kill $killer`
	cmd := h.Command("/bin/sh", append([]string{"-c", script, "sh"}, command...)...)
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer r.Close()
	cmd.ExtraFiles = []*os.File{r}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	p := &Process{pipe: w, done: make(chan struct{})}
	go func() { cmd.Wait(); close(p.done) }()

	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience)
	defer cancel()
	for err = ping(ctx); err != nil && ctx.Err() == nil; err = ping(ctx) {
		select {
		case <-p.done:
			log, _ := os.ReadFile(h.Path("log"))
			return p, fmt.Errorf("%s did not start: %w\n%s", command[0], err, log)
		case <-time.After(20 * time.Millisecond):
		}
	}
	return p, err
}

// Stop shuts the server down and waits for it to exit. It does nothing if p is nil.
func (p *Process) Stop() {
	if p != nil {
		p.pipe.Close()
		<-p.done
	}
}

// Kill sends SIGKILL to the process named in the first line of pidFile, unless the server has exited. It waits for the
// server to exit.
func (p *Process) Kill(pidFile string) error {
	if p == nil {
		return nil
	}
	defer p.pipe.Close()
	select {
	case <-p.done:
		return nil
	default:
	}
	text, err := os.ReadFile(pidFile)
	if err != nil {
		return err
	}
	var pid int
	if _, err := fmt.Sscan(string(text), &pid); err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return err
	}
	<-p.done
	return nil
}
