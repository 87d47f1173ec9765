package blocktest

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// Runner is a process that runs the blocks of another language. It responds to each line of its input with one line.
//
// A block starts with a JSON object that has "helper" and the fields of [Call] and [Database]. Inside the block, the
// runner prints "next" and reads a step, followed by a space and its statement; see [Do]. Step "return" ends the body.
// Once the block has ended, the runner prints the [Outcome], a space and the error's text. It then reads step "write"
// for [Report.Write], and prints "next" or that write's error.
//
// The line "cancel" can arrive at any time. The runner then cancels its block, if one is running, and prints "cancelled".
type Runner struct {
	cmd       *exec.Cmd
	in        io.Writer
	responses chan string
	cancelled chan struct{}
}

// Start starts a runner for the length of a test.
func Start(t *testing.T, command ...string) *Runner {
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Stderr = t.Output()
	in, err := cmd.StdinPipe()
	testkit.Must(t, err)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { cmd.Wait() })
	r := &Runner{cmd, in, make(chan string, 1), make(chan struct{})}
	go r.read(out)
	return r
}

func (r *Runner) read(out io.Reader) {
	defer close(r.responses)
	defer close(r.cancelled)
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if lines.Text() == "cancelled" {
			r.cancelled <- struct{}{}
		} else {
			r.responses <- lines.Text()
		}
	}
}

func (r *Runner) cancel() {
	fmt.Fprintln(r.in, "cancel")
	<-r.cancelled
}

// exchange sends a line, and returns the response.
func (r *Runner) exchange(t *testing.T, line string) string {
	fmt.Fprintln(r.in, line)
	select {
	case response, ok := <-r.responses:
		if ok {
			return response
		}
		t.Fatalf("the runner exited at %s", line)
	case <-time.After(testkit.Patience):
		r.cmd.Process.Kill() // or each later test would wait as long
		t.Fatalf("the runner did not respond to %s", line)
	}
	return ""
}

// Helper returns one of the runner's helpers.
func (r *Runner) Helper(name string) Helper {
	return func(t *testing.T, db *Database, call Call, body func(Do) error) Report {
		var response string
		send := func(step, statement string) error {
			if response = r.exchange(t, step+" "+statement); response != "next" {
				return errors.New(response)
			}
			return nil
		}
		start, err := json.Marshal(struct {
			*Database
			Call
			Helper string `json:"helper"`
		}{db, call, name})
		testkit.Must(t, err)
		call.OnCancel(r.cancel)
		if send(string(start), "") == nil && body(send) == nil {
			_ = send("return", "") // the response is the outcome
		}
		word, detail, _ := strings.Cut(response, " ")
		outcome := Outcome(word)
		if outcome != Success && outcome != RolledBack && outcome != Unknown {
			t.Fatalf("the runner printed %q, want an outcome", response)
		}
		return Report{outcome, detail, func(statement string) error { return send("write", statement) }}
	}
}
