//go:build slow

package scenarios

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
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/pgtest"
)

// jobsShop is the rest of the page's application. It waits for a line of input in the middle of an item. If that is
// "revoked", it also waits until the job has learnt of it.
const jobsShop = `import sys, __main__
def price_of(order):
    print("pricing", flush=True, file=sys.stderr)
    if sys.stdin.readline() == "revoked":
        __main__.lease.lost.wait()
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
	execute(`CREATE USER app PASSWORD 'app';
		CREATE TABLE orders (id serial PRIMARY KEY, billed boolean DEFAULT false, error text);
		CREATE TABLE charges (order_id int, amount int); GRANT ALL ON orders, charges TO app`)
	env := []string{startCluster(t, 1).via(0), "PYTHONPATH=" + testkit.Path("clients/python/src"),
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
	const twoOrders = "TRUNCATE orders, charges;" + addOrder + addOrder

	// wantAfterFreeze stops one run in the first of two items, and lets a successor do both.
	wantAfterFreeze := func(job string, wantLate int) {
		t.Helper()
		execute(twoOrders)
		cmd := shell("exec python job.py")
		input, err := cmd.StdinPipe()
		testkit.Must(t, err)
		frozen := testkit.Start(t, testkit.Pausable(cmd))
		frozen.AwaitOutput(t, "pricing", 1)
		testkit.Pause(t, cmd.Process.Pid)
		testkit.Run(t, shell("exec python job.py"))
		frozen.Signal(t, syscall.SIGCONT)
		testkit.Must(t, input.Close())
		code, late := frozen.Wait(t), 0
		testkit.Must(t, db.QueryRow("SELECT (SELECT count(*) FROM charges) - count(*) + count(error) FROM orders").Scan(&late))
		if late != wantLate || code == 0 || strings.Contains(frozen.Output.String(), "receipt sent") {
			t.Errorf("%s made %d late writes and exited with %d, want %d, a failure and no receipt:\n%s",
				job, late, code, wantLate, frozen.Output)
		}
	}

	// traceRevoked traces a run whose lease is revoked in the second of two items. With evict, it also loses its session.
	traceRevoked := func(evict bool) (code int, result string) {
		t.Helper()
		execute(twoOrders)
		cmd, out := shell("exec "+testkit.BlockWith(t, page, "sh", "fence trace")), new(testkit.Output)
		cmd.Stdout = out
		input, err := cmd.StdinPipe()
		testkit.Must(t, err)
		trace := testkit.Start(t, cmd)
		_, err = io.WriteString(input, "\n")
		testkit.Must(t, err)
		trace.AwaitOutput(t, "pricing", 2)
		revoked := testkit.Run(t, step("highwater revoke"))
		wantError := "LeaseLost"
		if evict {
			_, token, _ := strings.Cut(revoked, "--to ")
			testkit.Run(t, shell(strings.Replace(testkit.BlockWith(t, page, "sh", "fence raise"), "TOKEN", strings.Fields(token)[0], 1)))
			wantError = "Evicted"
		}
		_, err = io.WriteString(input, "revoked")
		testkit.Must(t, err)
		testkit.Must(t, input.Close())
		code = trace.Wait(t)
		if !strings.Contains(trace.Output.String(), wantError) {
			t.Errorf("the revoked job printed\n%swant %s", trace.Output, wantError)
		}
		return code, out.String()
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

	withoutHandler, _, _ := strings.Cut(correct, "        except ")
	save("job.py", withoutHandler+testkit.BlockWith(t, page, "python", `own.execute("UPDATE orders SET error`))
	execute(addOrder)
	if out := testkit.Run(t, step("fence trace")); !strings.Contains(out, page+"#a-run-that-loses-its-lease") {
		t.Errorf("the trace of an ordinary run printed\n%swant a link to the second trace", out)
	}
	wantAfterFreeze("the job with an unfenced handler", 1)
	want := testkit.BlockWith(t, page, "text", "the command failed")
	if code, out := traceRevoked(false); code != 1 || out != want {
		t.Errorf("with an unfenced handler, the trace exited with %d and printed\n%swant 1 and\n%s", code, out, want)
	}

	save("job.py", withoutHandler+strings.Replace(testkit.BlockWith(t, page, "python", `own.execute("UPDATE orders SET error`),
		"except Exception as error:", "except psycopg.Error as error:\n            logging.exception('failed')", 1))
	for evict, want := range map[bool]int{false: 75, true: 1} {
		if code, out := traceRevoked(evict); code != want {
			t.Errorf("with a handler for database errors and evict=%t, the trace exited with %d and printed\n%swant %d", evict, code, out, want)
		}
	}

	save("job.py", withoutHandler+testkit.BlockWith(t, page, "python", `cursor.execute("UPDATE orders SET error`))
	want = "the command failed: exit status 1\n"
	code, result := traceRevoked(false)
	if _, causes, _ := strings.Cut(result, "inconclusive: "); code != 75 || causes != want {
		t.Errorf("with a fenced handler, the trace exited with %d and printed\n%swant 75 and only the cause %s", code, result, want)
	}
	if !strings.Contains(result, "public.charges  insert     1") {
		t.Errorf("with a fenced handler, the trace printed\n%swant the first item's charge", result)
	}
	wantAfterFreeze("the job with a fenced handler", 0)

	testkit.Run(t, step("--operations"))
	save("job.py", forgetful)
	execute(addOrder)
	if out, _ := shell("exec python job.py").CombinedOutput(); !strings.Contains(string(out), "fence unclaimed") {
		t.Errorf("under an enforcing guard, the job with a second connection printed\n%swant fence unclaimed", out)
	}
}
