package guardtest

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// Trace is a running fence trace --json.
type Trace struct {
	*testkit.Process
	t      testing.TB
	result *testkit.Output
}

// StartTrace starts a trace. Unless the arguments have a command, it waits until the trace is ready.
func StartTrace(t testing.TB, target string, args ...string) Trace {
	t.Helper()
	cmd := exec.Command(testbin.Current(t), append([]string{"fence", "trace", target, "--yes", "--json"}, args...)...)
	result := new(testkit.Output)
	cmd.Stdout = result
	p := testkit.Start(t, cmd)
	if !slices.Contains(args, "--") {
		p.Await(t, "the trace", func() bool { return strings.Contains(p.Output.String(), "ready") || result.String() != "" })
	}
	return Trace{p, t, result}
}

// Stop sends SIGTERM, and calls [Trace.Want].
func (r Trace) Stop(code int, writes string, patterns ...string) {
	r.t.Helper()
	_ = r.Cmd.Process.Signal(syscall.SIGTERM) // if the trace has exited, its result says why
	r.Want(code, writes, patterns...)
}

// Want waits for the trace to exit, and checks its exit code, its writes, and that its output matches the patterns.
// writes has the form "items insert 2/0, items delete 0/1", with the counts of writes with and without a token.
func (r Trace) Want(code int, writes string, patterns ...string) {
	r.t.Helper()
	gotCode := r.Wait(r.t)
	var result struct {
		Writes []struct {
			Table, Operation string
			With             int `json:"with_token"`
			Without          int `json:"without_token"`
		}
	}
	if text := r.result.String(); text != "" {
		testkit.Must(r.t, json.Unmarshal([]byte(text), &result))
	}
	var got []string
	for _, w := range result.Writes {
		got = append(got, fmt.Sprintf("%s %s %d/%d", strings.TrimPrefix(w.Table, "public."), w.Operation, w.With, w.Without))
	}
	output := r.result.String() + r.Output.String()
	if gotCode != code || strings.Join(got, ", ") != writes {
		r.t.Errorf("fence trace exited with %d and saw %q, want %d and %q:\n%s", gotCode, got, code, writes, output)
	}
	WantText(r.t, output, patterns...)
}
