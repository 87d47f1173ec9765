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

	"github.com/highwater/highwater/internal/testkit"
)

// Runner is a process that runs the blocks of another language. It responds to each line of its input with one line.
//
// A block starts with a JSON object that has "helper", "resource" and the fields of [Database]. Inside the block, the
// runner prints "next" and reads a step, followed by a space and its statement; see [Do]. Step "return" ends the body.
// Once the block has ended, it prints the [Outcome], a space and the error's text. It then reads step "write" for
// [Report.Write], and prints "next" or that write's error.
type Runner struct {
	in  io.Writer
	out *bufio.Scanner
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
	return &Runner{in, bufio.NewScanner(out)}
}

// Helper returns one of the runner's helpers.
func (r *Runner) Helper(name string) Helper {
	return func(t *testing.T, db *Database, resource string, body func(Do) error) Report {
		send := func(step, statement string) error {
			fmt.Fprintln(r.in, step, statement)
			if !r.out.Scan() {
				t.Fatalf("the runner exited at %s", step)
			}
			if r.out.Text() != "next" {
				return errors.New(r.out.Text())
			}
			return nil
		}
		start, err := json.Marshal(struct {
			*Database
			Helper   string `json:"helper"`
			Resource string `json:"resource"`
		}{db, name, resource})
		testkit.Must(t, err)
		if err := send(string(start), ""); err != nil {
			t.Fatalf("the block did not start: %v", err)
		}
		if body(send) == nil {
			_ = send("return", "") // its response is the outcome
		}
		word, detail, _ := strings.Cut(r.out.Text(), " ")
		outcome := Outcome(word)
		if outcome != Success && outcome != RolledBack && outcome != Unknown {
			t.Fatalf("the runner printed %q, want an outcome", r.out.Text())
		}
		return Report{outcome, detail, func(statement string) error { return send("write", statement) }}
	}
}
