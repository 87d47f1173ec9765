//go:build slow

package java

import (
	"crypto/tls"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/test/internal/mytest"
	"github.com/highwater/highwater/test/internal/pgtest"
)

const jdbcTables = `
CREATE TABLE invoices (id varchar(100) PRIMARY KEY, amount int NOT NULL);
CREATE TABLE staging (id varchar(100) PRIMARY KEY);
CREATE TABLE notes (id varchar(100) PRIMARY KEY);
CREATE TABLE guarded_lines (id varchar(100), n int, PRIMARY KEY (id, n));
CREATE TABLE plain_lines (id varchar(100), n int, PRIMARY KEY (id, n));`

// TestTransactionsAreFenced runs the JUnit tests of JDBC and Spring that scripts/check-java leaves out: those that need
// servers, and all on Spring Boot 4.
func TestTransactionsAreFenced(t *testing.T) {
	testkit.Requires(t, "mvn")
	env := startServers(t)
	const starter = "highwater-spring-boot-starter"
	maven := []string{"mvn", "-B", "-q", "-f", libraries + "/pom.xml", "test", "-DexcludedGroups=", "-DfailIfNoTests"}
	t.Run("Boot3", func(t *testing.T) {
		run(t, env, append(maven, "-pl", "highwater-jdbc,"+starter, "-Dgroups=servers")...)
	})
	t.Run("Boot4", func(t *testing.T) { run(t, env, append(maven, "-pl", starter+",highwater-shedlock", "-Pboot4")...) })
}

// startServers returns the environment in which the JUnit tests find their servers.
func startServers(t *testing.T) []string {
	primary := pgtest.Start(t)
	postgres, db := primary.TCPURL("postgres"), primary.Open(t, "postgres", "postgres")
	_, err := db.Exec(jdbcTables + `CREATE USER app PASSWORD 'app'; CREATE USER reader PASSWORD 'app';
		GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA public TO app; ALTER TABLE staging OWNER TO app`)
	must(t, err)
	run(t, nil, "psql", postgres, "-c", "CREATE DATABASE second", "-c", "CREATE DATABASE unguarded")
	second := primary.TCPURL("second")
	run(t, nil, "psql", second, "-c", jdbcTables+"GRANT SELECT, INSERT, UPDATE ON ALL TABLES IN SCHEMA public TO app")
	mariaDB := startMariaDB(t, "CREATE DATABASE billing CHARACTER SET utf8mb4; USE billing;"+jdbcTables+`
		CREATE USER app IDENTIFIED BY 'app', reader IDENTIFIED BY 'app', operator IDENTIFIED BY 'app';
		GRANT ALL ON *.* TO operator; GRANT ALL ON staging TO app; GRANT CREATE TEMPORARY TABLES ON billing.* TO app;
		GRANT SELECT, INSERT, UPDATE, LOCK TABLES ON billing.* TO app; GRANT SELECT ON billing.* TO reader`) + "/billing"
	for _, target := range []string{postgres, second, "mysql://root@" + mariaDB} {
		for _, table := range []string{"invoices", "guarded_lines"} {
			run(t, nil, "env", "highwater", "fence", "install", target, "--table", table, "--resource", "id")
		}
	}
	urls := []string{
		jdbcURL(t, postgres), jdbcURL(t, "mariadb://"+mariaDB) + "&sslMode=disable", jdbcURL(t, "mysql://"+mariaDB),
	}
	node, files := clustertest.Single(t), t.TempDir()
	startTLSGateway(t, node, files+"/gateway", "127.0.0.1", tls.VersionTLS12)
	startTLSGateway(t, node, files+"/other", "127.0.0.1", tls.VersionTLS12)
	return []string{
		shortLivedJVM, endpoints(node), "TLS_FILES=" + files, "TEST_JDBC_URLS=" + strings.Join(urls, " "),
		"TEST_SECOND_URL=" + jdbcURL(t, second), "TEST_UNGUARDED_URL=" + jdbcURL(t, primary.TCPURL("unguarded")),
		"TEST_REPLICA_URL=" + jdbcURL(t, startReplica(t, primary).TCPURL("postgres")),
		"TEST_SHARED_URLS=" + strings.Join(sharedTables(t, primary), " "),
	}
}

// sharedTables returns the JDBC URLs of databases whose invoices can be inserted without a token.
func sharedTables(t *testing.T, primary *pgtest.Server) (urls []string) {
	for name, options := range map[string][]string{
		"cooperative": {"--cooperative", "--writer", "app"},
		"queue":       {"--table", "invoices", "--resource", "id", "--operations", "update,delete"},
	} {
		postgres := primary.TCPURL(name)
		run(t, nil, "psql", primary.TCPURL("postgres"), "-c", "CREATE DATABASE "+name)
		run(t, nil, "psql", postgres, "-c", jdbcTables+"GRANT SELECT, INSERT, UPDATE ON invoices TO app")
		// Each has its own server, because one guard serves all databases of a server.
		mariaDB := startMariaDB(t, "CREATE DATABASE "+name+" CHARACTER SET utf8mb4; USE "+name+";"+jdbcTables+
			"CREATE USER app IDENTIFIED BY 'app'; GRANT SELECT, INSERT, UPDATE ON "+name+".* TO app") + "/" + name
		for _, target := range []string{postgres, "mysql://root@" + mariaDB} {
			run(t, nil, append([]string{"env", "highwater", "fence", "install", target}, options...)...)
		}
		urls = append(urls,
			jdbcURL(t, postgres), jdbcURL(t, "mariadb://"+mariaDB)+"&sslMode=disable", jdbcURL(t, "mysql://"+mariaDB))
	}
	return urls
}

// TestClientSurvivesFaults runs the client's JUnit tests that need servers.
func TestClientSurvivesFaults(t *testing.T) {
	testkit.Requires(t, "mvn")
	node, files := clustertest.Single(t), t.TempDir()
	startTLSGateway(t, node, files+"/old", "127.0.0.1", tls.VersionTLS12)
	startTLSGateway(t, node, files+"/new", "127.0.0.1", tls.VersionTLS13)
	startTLSGateway(t, node, files+"/misnamed", "other.test", tls.VersionTLS13)
	startTLSGateway(t, node, files+"/sni", "localhost", tls.VersionTLS13)
	writeKeyFormats(t, files+"/formats")
	out := run(t, []string{shortLivedJVM, endpoints(node), "TLS_FILES=" + files}, "mvn", "-B", "-ntp", "-f", libraries+"/pom.xml",
		"-pl", "highwater-client", "test", "-DexcludedGroups=", "-Dgroups=servers")
	if !regexp.MustCompile(`(?m)Tests run: [1-9]\d*, Failures: 0, Errors: 0, Skipped: 0$`).MatchString(out) {
		t.Errorf("tests were skipped, or none ran:\n%s", out)
	}
}

// startMariaDB starts a server, runs setup, and returns its TCP address.
func startMariaDB(t *testing.T, setup string) string {
	mariaDB := mytest.Start(t)
	mariaDB.Run(t, setup)
	return overTCP(t, mariaDB.Socket(t))
}
