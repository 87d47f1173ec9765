//go:build slow

package java

import (
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/internal/testkit/pgtest"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/internal/version"
)

func TestSpringBillingRejectsTheLateWrite(t *testing.T) {
	testkit.Requires(t, "mvn")
	jar := buildSpringBilling(t)
	server := pgtest.Start(t)
	postgres, db := server.TCPURL("postgres"), server.Open(t, "postgres", "postgres")
	execute := func(statement string) {
		_, err := db.Exec(statement)
		must(t, err)
	}
	amount := func() (n int) {
		must(t, db.QueryRow("SELECT amount FROM invoices").Scan(&n))
		return n
	}
	execute("CREATE USER app PASSWORD 'app'; ALTER DATABASE postgres OWNER TO app")
	env := []string{shortLivedJVM, endpoints(clustertest.Single(t)), "SPRING_DATASOURCE_URL=" + jdbcURL(t, postgres)}

	pausing := testbin.Command(t, env, "java", "-jar", jar, "--billing.pause=true")
	stdin, err := pausing.StdinPipe()
	must(t, err)
	late := testkit.Start(t, pausing)
	late.AwaitOutput(t, "read amount 100", 1)
	testkit.Pause(t, late.Cmd.Process.Pid)
	execute("INSERT INTO charges (invoice_id, amount) VALUES ('B-1042', 7)")

	successor := testkit.Start(t, testbin.Command(t, env, "java", "-jar", jar))
	successor.AwaitOutput(t, "wrote amount 112", 1)
	testkit.Until(t, "the successor's commit", func() bool { return amount() == 112 })
	successor.Signal(t, syscall.SIGTERM)
	successor.AwaitOutput(t, "Shutdown completed", 1)

	late.Signal(t, syscall.SIGCONT)
	_, err = io.WriteString(stdin, "\n")
	must(t, err)
	late.AwaitOutput(t, "EvictedException", 1)
	if got := amount(); got != 112 {
		t.Errorf("the amount is %d after the late write, want 112", got)
	}

	execute("INSERT INTO charges (invoice_id, amount) VALUES ('B-1042', 1)")
	late.AwaitOutput(t, "wrote amount 113", 1)
	testkit.Until(t, "the commit of the first JVM's next job", func() bool { return amount() == 113 })
	if _, err := db.Exec("UPDATE invoices SET amount = 0"); err == nil || !strings.Contains(err.Error(), "TF002") {
		t.Errorf("a write without a token returned %v, want TF002", err)
	}
	asOwner := strings.Replace(postgres, "postgres:secret", "app:app", 1)
	run(t, nil, "env", "highwater", "fence", "verify", "--static", asOwner)
}

// buildSpringBilling runs the first shell block of the example's README on a copy, and returns the jar's path.
func buildSpringBilling(t *testing.T) string {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(testkit.Path("examples/spring-billing"))))
	script := testkit.Blocks(t, "examples/spring-billing/README.md", "sh")[0].Text
	run(t, []string{shortLivedJVM}, "sh", "-ec", `cd "$0"; `+script, dir)
	return filepath.Join(dir, "target", "billing.jar")
}

// The libraries must be in the local Maven repository, where stage java installs them.
func TestProjectOutsideTheCheckoutHoldsALease(t *testing.T) {
	testkit.Requires(t, "mvn")
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/project")))
	run(t, nil, "mvn", "-B", "-q", "-f", dir, "-Dhighwater.version="+version.Number[1:],
		"compile", "dependency:copy-dependencies")
	classpath := dir + "/target/classes:" + dir + "/target/dependency/*"
	out := run(t, nil, "java", "-cp", classpath, "Main", clustertest.Single(t))
	if token, err := strconv.ParseInt(strings.TrimSpace(out), 10, 64); err != nil || token <= 0 {
		t.Errorf("printed %q, want a token", out)
	}
}
