//go:build java

package clients

import (
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/pgtest"
)

var (
	springSeeds    = flag.String("spring-seeds", "2 3 5 6", "the applications of TestSpringApplicationsKeepTheirBehaviour")
	springCompiled = flag.Bool("spring-compiled", false, "whether Maven has already compiled those applications")
)

// newestJava is where scripts/install-test-tools installs the newest JDK.
const newestJava = "/var/cache/highwater/java-newest/bin/java"

const accountTables = `
CREATE TABLE accounts (id varchar(100) PRIMARY KEY, amount int NOT NULL, version int NOT NULL);
CREATE TABLE account_lines (id varchar(100) PRIMARY KEY, amount int NOT NULL, account_id varchar(100) NOT NULL);
CREATE TABLE tags (account_id varchar(100) NOT NULL, tag varchar(100) NOT NULL);
CREATE INDEX lines_by_account ON account_lines (account_id);
CREATE INDEX tags_by_account ON tags (account_id);`

// TestSpringApplicationsKeepTheirBehaviour is the part of the comparison that CI runs.
func TestSpringApplicationsKeepTheirBehaviour(t *testing.T) {
	requires(t, "mvn")
	if !*springCompiled {
		compileApplications(t, "boot3")
	}
	env := append(applicationsOnPostgres(t), startCluster(t, 1).via(0))
	compareApplications(t, "java", "boot3", env, strings.Fields(*springSeeds))
}

func TestJavaSpringApplicationsKeepTheirBehaviourOnEachPlatform(t *testing.T) {
	requires(t, "mvn", newestJava)
	compileApplications(t, "boot3")
	compileApplications(t, "boot4")
	seed := 100
	for _, platform := range []struct {
		name, java, boot string
		database         func(*testing.T) []string
	}{
		{"Boot3 PostgreSQL", "java", "boot3", applicationsOnPostgres},
		{"Boot4 PostgreSQL newest JDK", newestJava, "boot4", applicationsOnPostgres},
		{"Boot3 MariaDB newest JDK", newestJava, "boot3", applicationsOnMariaDB},
		{"Boot4 MariaDB", "java", "boot4", applicationsOnMariaDB},
	} {
		var seeds []string
		for range 10 {
			seeds = append(seeds, strconv.Itoa(seed))
			seed++
		}
		t.Run(platform.name, func(t *testing.T) {
			env := append(platform.database(t), startCluster(t, 1).via(0))
			compareApplications(t, platform.java, platform.boot, env, seeds)
		})
	}
}

// compileApplications builds for "boot3" or "boot4". The latter needs the former, which compiles the libraries.
func compileApplications(t *testing.T, boot string) {
	profiles := "-Papplications"
	if boot == "boot4" {
		profiles += ",boot4"
	}
	run(t, []string{shortLivedJVM}, "mvn", "-B", "-q", "-f", "java/pom.xml", profiles, "compile")
}

func compareApplications(t *testing.T, java, boot string, env, seeds []string) {
	target := "java/spring-applications/target/" + boot
	libraries, err := os.ReadFile(target + "/classpath")
	must(t, err)
	args := []string{java, "-cp", target + "/classes:" + string(libraries), "applications.Comparison"}
	t.Log(run(t, append(env, shortLivedJVM), append(args, seeds...)...))
}

// applicationsOnPostgres starts a primary with the databases plain and guarded, and a streaming replica.
func applicationsOnPostgres(t *testing.T) []string {
	primary := pgtest.Start(t)
	db := primary.Open(t, "postgres", "postgres")
	for _, statement := range []string{"CREATE USER app PASSWORD 'app'", "CREATE DATABASE plain", "CREATE DATABASE guarded"} {
		_, err := db.Exec(statement)
		must(t, err)
	}
	for _, name := range []string{"plain", "guarded"} {
		run(t, nil, "psql", primary.TCPURL(name), "-c", accountTables+`
			GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app;
			GRANT EXECUTE ON FUNCTION pg_wal_replay_pause, pg_wal_replay_resume TO app`)
	}
	guardAccounts(t, primary.TCPURL("guarded"))
	return []string{
		"TEST_PRIMARY_URL=" + jdbcURL(t, primary.TCPURL("DATABASE")),
		"TEST_REPLICA_URL=" + jdbcURL(t, startReplica(t, primary).TCPURL("DATABASE")),
	}
}

// applicationsOnMariaDB has no replica: the primary stands in for it.
func applicationsOnMariaDB(t *testing.T) []string {
	setup := "CREATE USER app IDENTIFIED BY 'app';"
	for _, name := range []string{"plain", "guarded"} {
		setup += fmt.Sprintf(`CREATE DATABASE %[1]s CHARACTER SET utf8mb4; USE %[1]s; %s
			GRANT SELECT, INSERT, UPDATE, DELETE ON %[1]s.* TO app;`, name, accountTables)
	}
	address := exposeSocket(t, startMariaDB(t, setup))
	guardAccounts(t, "mysql://root@"+address+"/guarded")
	location := jdbcURL(t, "mariadb://"+address+"/DATABASE") + "&sslMode=disable"
	return []string{"TEST_PRIMARY_URL=" + location, "TEST_REPLICA_URL=" + location}
}

func guardAccounts(t *testing.T, target string) {
	for table, resource := range map[string]string{"accounts": "id", "account_lines": "account_id", "tags": "account_id"} {
		run(t, nil, "env", "highwater", "fence", "install", target, "--table", table, "--resource", resource)
	}
}

// startReplica starts a standby on which replaying what a pause has held back cancels no query.
func startReplica(t *testing.T, primary *pgtest.Server) *pgtest.Server {
	return primary.Standby(t, "max_standby_streaming_delay=-1")
}
