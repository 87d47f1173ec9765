//go:build slow && !java

package tests

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/pgtest"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

// jobsShop is the rest of the page's application. It waits for its input in the middle of an item.
const jobsShop = `import sys
def price_of(order):
    print("pricing", flush=True, file=sys.stderr)
    sys.stdin.read()
    return 7
def send_receipt(order):
    print("receipt sent", flush=True, file=sys.stderr)
`

func TestJobsPageFindsAndRemovesALateWrite(t *testing.T) {
	testkit.Requires(t, python)
	t.Parallel()
	const page = "docs/develop/jobs.md"
	server, dir := pgtest.Start(t), t.TempDir()
	db, admin := server.Open(t, "postgres", "postgres"), server.TCPURL("postgres")
	execute := func(script string) {
		_, err := db.Exec(script)
		testkit.Must(t, err)
	}
	execute(`CREATE USER app PASSWORD 'app'; CREATE TABLE orders (id serial PRIMARY KEY, billed boolean DEFAULT false);
		CREATE TABLE charges (order_id int, amount int); GRANT ALL ON orders, charges TO app`)
	env := []string{startCluster(t, 1).via(0), strict, "PYTHONPATH=" + testkit.Path("clients/python/src"),
		"DATABASE_URL=" + strings.Replace(admin, "postgres:secret", "app:app", 1)}
	shell := func(script string) *exec.Cmd {
		script = strings.NewReplacer("postgres://admin@localhost/shop_test", "'"+admin+"'", "python ", python+" ").Replace(script)
		cmd := testbin.Command(t, env, "sh", "-ec", script)
		cmd.Dir = dir
		return cmd
	}
	step := func(word string) *exec.Cmd { return shell(testkit.BlockWith(t, page, "sh", word)) }
	save := func(name, text string) { testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644)) }
	const addOrder = "INSERT INTO orders DEFAULT VALUES;"

	// wantAfterFreeze stops one run in the first of two items, and lets a successor do both.
	wantAfterFreeze := func(job string, wantLate int) {
		t.Helper()
		execute(addOrder + addOrder)
		cmd := shell("exec python job.py")
		input, err := cmd.StdinPipe()
		testkit.Must(t, err)
		frozen := testkit.Start(t, cmd)
		frozen.AwaitOutput(t, "pricing", 1)
		testkit.Pause(t, cmd.Process.Pid)
		testkit.Run(t, shell("exec python job.py"))
		frozen.Signal(t, syscall.SIGCONT)
		testkit.Must(t, input.Close())
		code, late := frozen.Wait(t), 0
		testkit.Must(t, db.QueryRow("SELECT (SELECT count(*) FROM charges) - (SELECT count(*) FROM orders)").Scan(&late))
		if late != wantLate || code == 0 || strings.Contains(frozen.Output.String(), "receipt sent") {
			t.Errorf("%s made %d late writes and exited with %d, want %d, a failure and no receipt:\n%s",
				job, late, code, wantLate, frozen.Output)
		}
	}

	correct := testkit.BlockWith(t, page, "python", "lease.check()")
	forgetful := regexp.MustCompile(`def add_charge.*\n.*\n`).
		ReplaceAllLiteralString(correct, testkit.BlockWith(t, page, "python", "not fenced"))
	save("shop.py", jobsShop)
	testkit.Run(t, step("--cooperative"))

	save("job.py", forgetful)
	execute(addOrder)
	trace := step("fence trace")
	trace.Stderr = io.Discard
	out, err := trace.Output()
	if want := testkit.BlockWith(t, page, "text", "NOT FENCED"); string(out) != want || trace.ProcessState.ExitCode() != 1 {
		t.Errorf("the trace returned %v and printed\n%swant the exit code 1 and\n%s", err, out, want)
	}
	wantAfterFreeze("the job with a second connection", 1)

	save("job.py", correct)
	execute("TRUNCATE orders, charges;" + addOrder)
	if out := testkit.Run(t, step("fence trace")); !strings.Contains(out, "covers only what ran") {
		t.Errorf("the trace of the corrected job printed\n%swant the limits of its result", out)
	}
	wantAfterFreeze("the corrected job", 0)

	testkit.Run(t, step("--operations"))
	save("job.py", forgetful)
	execute(addOrder)
	if out, _ := shell("exec python job.py").CombinedOutput(); !strings.Contains(string(out), "fence unclaimed") {
		t.Errorf("under an enforcing guard, the job with a second connection printed\n%swant fence unclaimed", out)
	}
}
