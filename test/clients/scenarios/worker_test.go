package scenarios

import (
	"bufio"
	"cmp"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/testkit"
)

// job is a worker's last argument, as JSON. Its connection settings come from the CLI's environment variables.
//
// A worker prints "value N" for a sequence, or else "held TOKEN" for each resource, which it holds until its standard
// input closes. SIGINT cancels it. It exits after printing "done", "cancelled" or "error CODE MESSAGE".
//
// Once the resources are held, it starts the tasks in order. Each holds its name for WorkMS, and then prints
// "task INDEX", followed by "error CODE MESSAGE" if it failed.
//
// SIGUSR2 closes the client. The worker prints "closed" when all calls have returned, and exits when its standard input
// closes.
type job struct {
	Resources []string `json:"resources"` // default: the language's name
	Sequence  string   `json:"sequence"`
	TTLMS     int64    `json:"ttl_ms"`     // default: an hour
	WaitMS    int64    `json:"wait_ms"`    // -1 is unlimited
	TimeoutMS int64    `json:"timeout_ms"` // default: a minute

	Tasks  []string `json:"tasks"`
	Limit  int      `json:"limit"` // of the tasks' pools; 0 is none
	WorkMS int64    `json:"work_ms"`
}

// language is a client under test, and the command that runs its worker.
type language struct {
	name    string
	command []string
}

// javaCommand returns the command that runs Java's worker or driver. It is nil below the slow tier.
var javaCommand func(t testing.TB, class string, args ...string) []string

func languages(t testing.TB) []language {
	self, err := os.Executable()
	must(t, err)
	all := []language{{"go", []string{self, "worker"}}}
	if testing.Short() {
		return all
	}
	testkit.Requires(t, python)
	all = append(all,
		language{"python", []string{python, testkit.Path("clients/python/tests/worker.py"), "blocking"}},
		language{"asyncio", []string{python, testkit.Path("clients/python/tests/worker.py"), "asyncio"}},
		language{"typescript", []string{"node", nodeScript(t, "worker.js")}},
	)
	if !testkit.Slow {
		return all
	}
	return append(all,
		language{"typescript-no-fetch", []string{"node", nodeScript(t, "worker.js"), "no-fetch"}},
		language{"go-socket", []string{"env", onSockets + "=1", self, "worker"}},
		language{"java", javaCommand(t, "Worker")},
	)
}

func (l language) start(t testing.TB, j job, env ...string) *worker {
	if j.Resources == nil {
		j.Resources = []string{l.name}
	}
	j.TTLMS, j.TimeoutMS = cmp.Or(j.TTLMS, 3_600_000), cmp.Or(j.TimeoutMS, 60_000)
	argument, err := json.Marshal(j)
	must(t, err)
	return startWorker(t, l.name, env, append(slices.Clone(l.command), string(argument))...)
}

// after returns a language whose worker is started by a shell, after the given commands.
func (l language) after(commands string) language {
	l.command = slices.Concat([]string{"sh", "-ec", commands + `; exec "$@"`, "sh"}, l.command)
	return l
}

// worker is a process whose output is read line by line.
type worker struct {
	*exec.Cmd
	t     testing.TB
	name  string
	stdin io.WriteCloser
	lines *bufio.Scanner
}

func startWorker(t testing.TB, name string, env []string, args ...string) *worker {
	cmd := testkit.Pausable(command(t, env, args...))
	cmd.Stderr = t.Output()
	stdin, err := cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	w := &worker{cmd, t, name, stdin, bufio.NewScanner(stdout)}
	t.Cleanup(func() {
		defer time.AfterFunc(patience, func() { stdout.Close() }).Stop() // a child may keep the pipe open
		for t.Failed() && w.lines.Scan() {
			t.Logf("%s also printed %q", name, w.lines.Text())
		}
		err := cmd.Wait()
		if t.Failed() {
			t.Logf("%s ended with %v (%v)", name, cmd.ProcessState, err)
		}
	})
	return w
}

// expect reads a line that must start with one of the prefixes, and returns the rest.
func (w *worker) expect(prefixes ...string) string {
	w.t.Helper()
	w.lines.Scan()
	for _, prefix := range prefixes {
		if rest, ok := strings.CutPrefix(w.lines.Text(), prefix); ok {
			return strings.TrimSpace(rest)
		}
	}
	w.t.Fatalf("%s printed %q, want %q", w.name, w.lines.Text(), prefixes)
	return ""
}

// expectTasks reads the lines of n tasks, none of which may have failed.
func (w *worker) expectTasks(n int) {
	w.t.Helper()
	for range n {
		if line := w.expect("task"); strings.Contains(line, "error") {
			w.t.Fatalf("%s: task %s", w.name, line)
		}
	}
}

// finish ends the job, which must have kept its leases and must leave nothing running.
func (w *worker) finish() {
	w.t.Helper()
	w.stdin.Close()
	w.expect("done")
	must(w.t, w.Wait())
}

// workers has one worker per language. They meet each fault together, so that they share the waiting.
type workers []*worker

func startAll(t testing.TB, j job, env ...string) (all workers) {
	for _, l := range languages(t) {
		all = append(all, l.start(t, j, env...))
	}
	return all
}

func (all workers) expect(prefixes ...string) workers {
	for _, w := range all {
		w.t.Helper()
		w.expect(prefixes...)
	}
	return all
}

func (all workers) pause() {
	for _, w := range all {
		testkit.Pause(w.t, w.Process.Pid)
	}
}

func (all workers) signal(s os.Signal) {
	for _, w := range all {
		must(w.t, w.Process.Signal(s))
	}
}
