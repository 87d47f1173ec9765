package java

import (
	"flag"
	"os"
	"regexp"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/pgtest"
)

var springSeeds = flag.String("spring-seeds", "3 28 100", "the applications of TestSpringApplicationsKeepTheirBehaviour")

const accountTables = `
CREATE TABLE accounts (id varchar(100) PRIMARY KEY, amount int NOT NULL, version int NOT NULL);
CREATE TABLE account_lines (id varchar(100) PRIMARY KEY, amount int NOT NULL, account_id varchar(100) NOT NULL);
CREATE TABLE tags (account_id varchar(100) NOT NULL, tag varchar(100) NOT NULL);
CREATE INDEX lines_by_account ON account_lines (account_id);
CREATE INDEX tags_by_account ON tags (account_id);`

// compiled has the arguments of the calls of compileApplications that have succeeded.
var compiled = map[[2]string]bool{}

// compileApplications builds for "boot3" or "boot4". The directory is that of the parent pom.xml.
func compileApplications(t *testing.T, directory, boot string) {
	if compiled[[2]string{directory, boot}] {
		return
	}
	profiles := "-Papplications"
	if boot == "boot4" {
		// That profile takes the libraries as they were compiled for Boot 3.5, as users do.
		run(t, []string{shortLivedJVM}, "mvn", "-B", "-q", "-f", directory+"/pom.xml", "compile")
		profiles += ",boot4"
	}
	run(t, []string{shortLivedJVM}, "mvn", "-B", "-q", "-f", directory+"/pom.xml", profiles, "compile")
	compiled[[2]string{directory, boot}] = true
}

// comparison returns the command that runs the applications, which were compiled below directory.
func comparison(t *testing.T, directory, boot string, seeds []string) []string {
	return append([]string{"java", "-cp", classPath(t, directory, boot), "applications.Comparison"}, seeds...)
}

func classPath(t *testing.T, directory, boot string) string {
	target := directory + "/spring-applications/target/" + boot
	jars, err := os.ReadFile(target + "/classpath")
	must(t, err)
	return target + "/classes:" + string(jars)
}

// succeededJob matches the line of a job that returned, in a program that kept the starter's rule in every run.
var succeededJob = regexp.MustCompile(`(?m)^SUCCEEDED .*\n`)

// compareApplications fails the test if this checkout's starter breaks its rule, and returns the jobs that succeeded.
func compareApplications(t *testing.T, boot string, env, seeds []string) []string {
	command := comparison(t, libraries, boot, seeds)
	out, err := testbin.Command(t, append(env, shortLivedJVM), command...).CombinedOutput()
	t.Log(succeededJob.ReplaceAllString(string(out), ""))
	if err != nil {
		t.Errorf("the comparison returned %v, want no failures", err)
	}
	return succeededJob.FindAllString(string(out), -1)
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

func guardAccounts(t *testing.T, target string) {
	for table, resource := range map[string]string{"accounts": "id", "account_lines": "account_id", "tags": "account_id"} {
		run(t, nil, "env", "highwater", "fence", "install", target, "--table", table, "--resource", resource)
	}
}
