//go:build java

package clients

import (
	"crypto/tls"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/pgtest"
)

// shortLivedJVM reduces the CPU time of a JVM that spends most of it starting.
const shortLivedJVM = "JAVA_TOOL_OPTIONS=-XX:+UseSerialGC -XX:TieredStopAtLevel=1"

const jdbcTables = `
CREATE TABLE invoices (id varchar(100) PRIMARY KEY, amount int NOT NULL);
CREATE TABLE notes (id varchar(100) PRIMARY KEY);
CREATE TABLE guarded_lines (id varchar(100), n int, PRIMARY KEY (id, n));
CREATE TABLE plain_lines (id varchar(100), n int, PRIMARY KEY (id, n));`

// TestJavaTransactions runs the JUnit tests of JDBC and Spring, including those that need servers.
func TestJavaTransactions(t *testing.T) {
	requires(t, "mvn")
	primary := pgtest.Start(t)
	postgres, db := primary.TCPURL("postgres"), primary.Open(t, "postgres", "postgres")
	_, err := db.Exec(jdbcTables + `CREATE USER app PASSWORD 'app'; CREATE USER reader PASSWORD 'app';
		GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA public TO app`)
	must(t, err)
	mariaDB := exposeSocket(t, startMariaDB(t, "CREATE DATABASE billing CHARACTER SET utf8mb4; USE billing;"+jdbcTables+`
		CREATE USER app IDENTIFIED BY 'app', reader IDENTIFIED BY 'app';
		GRANT SELECT, INSERT, UPDATE ON billing.* TO app; GRANT SELECT ON billing.* TO reader`)) + "/billing"
	for _, target := range []string{postgres, "mysql://root@" + mariaDB} {
		for _, table := range []string{"invoices", "guarded_lines"} {
			run(t, nil, "env", "highwater", "fence", "install", target, "--table", table, "--resource", "id")
		}
	}
	urls := []string{
		jdbcURL(t, postgres), jdbcURL(t, "mariadb://"+mariaDB) + "&sslMode=disable", jdbcURL(t, "mysql://"+mariaDB),
	}
	c, files := startCluster(t, 1), t.TempDir()
	c.startTLSGateway(files+"/gateway", "127.0.0.1", tls.VersionTLS12)
	c.startTLSGateway(files+"/other", "127.0.0.1", tls.VersionTLS12)
	env := []string{
		shortLivedJVM, c.via(0), "TLS_FILES=" + files, "TEST_JDBC_URLS=" + strings.Join(urls, " "),
		"TEST_REPLICA_URL=" + jdbcURL(t, startReplica(t, primary).TCPURL("postgres")),
	}

	const spring = "highwater-spring-boot-starter,highwater-shedlock"
	maven := []string{"mvn", "-B", "-q", "-f", "java/pom.xml", "test", "-DexcludedGroups=", "-DfailIfNoTests"}
	t.Run("JDBC", func(t *testing.T) { run(t, env, append(maven, "-pl", "highwater-jdbc")...) })
	t.Run("Boot3", func(t *testing.T) { run(t, env, append(maven, "-pl", spring)...) })
	t.Run("Boot4", func(t *testing.T) { run(t, env, append(maven, "-pl", spring, "-Pboot4")...) })
}

func TestJavaSpringBillingRejectsTheLateWrite(t *testing.T) {
	requires(t, "mvn")
	jar := buildSpringBilling(t)
	postgres, db := startPostgres(t)
	execute := func(statement string) {
		_, err := db.Exec(statement)
		must(t, err)
	}
	amount := func() (n int) {
		must(t, db.QueryRow("SELECT amount FROM invoices").Scan(&n))
		return n
	}
	execute("CREATE USER app PASSWORD 'app'; ALTER DATABASE postgres OWNER TO app")
	env := []string{shortLivedJVM, startCluster(t, 1).via(0), "SPRING_DATASOURCE_URL=" + jdbcURL(t, postgres)}

	late := startWorker(t, "the first JVM", env, "java", "-jar", jar, "--billing.pause=true")
	awaitLog(late, "read amount 100")
	testkit.Pause(t, late.Process.Pid)
	execute("INSERT INTO charges (invoice_id, amount) VALUES ('B-1042', 7)")

	successor := startWorker(t, "the second JVM", env, "java", "-jar", jar)
	awaitLog(successor, "wrote amount 112")
	eventually(t, "the successor's commit", func() bool { return amount() == 112 })
	must(t, successor.Process.Signal(syscall.SIGTERM))
	awaitLog(successor, "Shutdown completed")

	must(t, late.Process.Signal(syscall.SIGCONT))
	_, err := io.WriteString(late.stdin, "\n")
	must(t, err)
	awaitLog(late, "EvictedException")
	if got := amount(); got != 112 {
		t.Errorf("the amount is %d after the late write, want 112", got)
	}

	execute("INSERT INTO charges (invoice_id, amount) VALUES ('B-1042', 1)")
	awaitLog(late, "wrote amount 113")
	eventually(t, "the commit of the first JVM's next job", func() bool { return amount() == 113 })
	if _, err := db.Exec("UPDATE invoices SET amount = 0"); err == nil || !strings.Contains(err.Error(), "TF002") {
		t.Errorf("a write without a token returned %v, want TF002", err)
	}
	asOwner := strings.Replace(postgres, "postgres:secret", "app:app", 1)
	run(t, nil, "env", "highwater", "fence", "verify", "--static", asOwner)
}

// buildSpringBilling runs the first shell block of the example's README on a copy, and returns the jar's path.
func buildSpringBilling(t *testing.T) string {
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("../examples/spring-billing")))
	readme, err := os.ReadFile(filepath.Join(dir, "README.md"))
	must(t, err)
	_, script, _ := strings.Cut(string(readme), "```sh\n")
	script, _, _ = strings.Cut(script, "```")
	run(t, []string{shortLivedJVM}, "sh", "-ec", `cd "$0"; `+script, dir)
	return filepath.Join(dir, "target", "billing.jar")
}

// awaitLog reads a worker's output up to a line that contains text.
func awaitLog(w *worker, text string) {
	w.t.Helper()
	for w.lines.Scan() {
		w.t.Logf("%s: %s", w.name, w.lines.Text())
		if strings.Contains(w.lines.Text(), text) {
			return
		}
	}
	w.t.Fatalf("%s exited without logging %q", w.name, text)
}

// jdbcURL returns the URL with which the user app reaches a database.
func jdbcURL(t *testing.T, address string) string {
	u, err := url.Parse(strings.Replace(address, "postgres://", "postgresql://", 1))
	must(t, err)
	u.User, u.RawQuery = nil, "user=app&password=app"
	return "jdbc:" + u.String()
}

// exposeSocket returns a TCP address that leads to a Unix socket, which JDBC drivers cannot dial.
func exposeSocket(t *testing.T, socket string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	forward := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	go func() {
		for {
			driver, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("unix", socket)
			if err != nil {
				driver.Close()
				continue
			}
			go forward(server, driver)
			go forward(driver, server)
		}
	}()
	return listener.Addr().String()
}
