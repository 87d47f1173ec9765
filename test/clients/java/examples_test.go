//go:build slow

package java

import (
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/pgtest"
)

func TestSpringBillingProcessesEachChargeOnce(t *testing.T) {
	testkit.Requires(t, "mvn")
	const unfenced = "UPDATE charges SET billed = false"
	t.Run("cooperative", func(t *testing.T) {
		_, err := runBillingQueue(t, buildSpringBilling(t, "--cooperative")).Exec(unfenced)
		must(t, err)
	})
	t.Run("enforced", func(t *testing.T) {
		db := runBillingQueue(t, buildSpringBilling(t, "--operations"))
		for _, write := range []string{unfenced, "DELETE FROM charges", "UPDATE invoices SET amount = 0"} {
			if _, err := db.Exec(write); err == nil || !strings.Contains(err.Error(), "TF002") {
				t.Errorf("%s without a token returned %v, want TF002", write, err)
			}
		}
	})
}

// runBillingQueue freezes one instance between a read and its write, while another serves requests and takes over.
func runBillingQueue(t *testing.T, jar string) *sql.DB {
	server := pgtest.Start(t)
	postgres, db := server.TCPURL("postgres"), server.Open(t, "postgres", "postgres")
	number := func(query string) (n int) {
		must(t, db.QueryRow(query).Scan(&n))
		return n
	}
	billed := func() int { return number("SELECT count(*) FROM charges WHERE billed") }
	_, err := db.Exec("CREATE USER app PASSWORD 'app'; ALTER DATABASE postgres OWNER TO app")
	must(t, err)
	env := []string{shortLivedJVM, endpoints(clustertest.Single(t)), "SPRING_DATASOURCE_URL=" + jdbcURL(t, postgres)}
	latePort, port := fmt.Sprint(testkit.FreePort(t)), fmt.Sprint(testkit.FreePort(t))

	pausing := testbin.Command(t, env, "java", "-jar", jar, "--billing.pause=true", "--server.port="+latePort)
	stdin, err := pausing.StdinPipe()
	must(t, err)
	late := testkit.Start(t, testkit.Pausable(pausing))
	late.AwaitOutput(t, "read amount 100", 1)
	successor := testkit.Start(t, testbin.Command(t, env, "java", "-jar", jar, "--server.port="+port,
		"--spring.threads.virtual.enabled=true"))
	successor.AwaitOutput(t, "Started BillingApplication", 1)

	// Each look at the progress adds and edits a charge, so that requests arrive in every phase.
	charges := 0
	requestUntil := func(what string, holds func() bool) {
		testkit.Until(t, what, func() bool {
			addAndEditCharge(t, port)
			charges++
			return holds()
		})
	}
	requestUntil("requests beside the stalled job", func() bool { return charges >= 10 })
	testkit.Pause(t, late.Cmd.Process.Pid)
	requestUntil("the successor's commit", func() bool { return billed() > 0 })
	late.Signal(t, syscall.SIGCONT)
	_, err = io.WriteString(stdin, "\n")
	must(t, err)
	resumedAt := charges
	requestUntil("a run after the first instance has resumed", func() bool { return billed() > resumedAt+10 })
	late.AwaitOutput(t, "EvictedException", 1)

	successor.Signal(t, syscall.SIGTERM)
	successor.AwaitOutput(t, "Shutdown completed", 1)
	addAndEditCharge(t, latePort)
	charges++
	// The migration has added an invoice of 100, and one charge of 5.
	testkit.Until(t, "the first instance to empty the queue", func() bool { return billed() == charges+1 })
	if got, want := number("SELECT amount FROM invoices"), 105+7*charges; got != want {
		t.Errorf("the amount is %d after %d charges of 7, want %d", got, charges, want)
	}
	if got := number("SELECT count(*) FROM charges WHERE note = 'edited'"); got != charges {
		t.Errorf("%d charges have their note, want %d", got, charges)
	}
	asOwner := strings.Replace(postgres, "postgres:secret", "app:app", 1)
	run(t, nil, "env", "highwater", "fence", "verify", "--static", asOwner)

	// The charge is added while no instance runs, so that the trace sees only the job.
	late.Signal(t, syscall.SIGTERM)
	late.Wait(t)
	_, err = db.Exec("INSERT INTO charges (invoice_id, amount) VALUES ('B-1042', 7)")
	must(t, err)
	trace := testkit.Start(t, testbin.Command(t, nil, "env", "highwater", "fence", "trace", asOwner, "--yes"))
	trace.AwaitOutput(t, "ready", 1)
	traced := testkit.Start(t, testbin.Command(t, env, "java", "-jar", jar, "--server.port="+port))
	traced.Await(t, "the traced run", func() bool { return billed() == charges+2 })
	trace.Signal(t, syscall.SIGINT)
	code, seen := trace.Wait(t), strings.Join(strings.Fields(trace.Output.String()), " ")
	if want := "public.charges update 1 0 public.invoices update 1 0"; code != 0 || !strings.Contains(seen, want) {
		t.Errorf("the trace exited with %d and printed\n%swant 0 and %s", code, trace.Output, want)
	}
	return db
}

func addAndEditCharge(t *testing.T, port string) {
	client := http.Client{Timeout: testkit.Patience}
	post := func(path string) string {
		response, err := client.Post("http://127.0.0.1:"+port+path, "text/plain", nil)
		must(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		must(t, err)
		if response.StatusCode != http.StatusOK {
			t.Fatalf("POST %s returned %s, want 200: %s", path, response.Status, body)
		}
		return string(body)
	}
	id := post("/invoices/B-1042/charges?amount=7")
	post("/charges/" + id + "?note=edited")
}

// buildSpringBilling runs the README's shell block that has the option on a copy, and returns the jar's path.
func buildSpringBilling(t *testing.T, option string) string {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(testkit.Path("examples/spring-billing"))))
	script := testkit.BlockWith(t, "examples/spring-billing/README.md", "sh", option)
	run(t, []string{shortLivedJVM}, "sh", "-ec", `cd "$0"; `+script, dir)
	return filepath.Join(dir, "target", "billing.jar")
}
