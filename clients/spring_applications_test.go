//go:build java

package clients

import (
	"bufio"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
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
	primary, db := startPostgres(t)
	for _, statement := range []string{"CREATE USER app PASSWORD 'app'", "CREATE DATABASE plain", "CREATE DATABASE guarded"} {
		_, err := db.Exec(statement)
		must(t, err)
	}
	server := strings.TrimSuffix(primary, "postgres")
	for _, name := range []string{"plain", "guarded"} {
		run(t, nil, "psql", server+name, "-c", accountTables+`
			GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app;
			GRANT EXECUTE ON FUNCTION pg_wal_replay_pause, pg_wal_replay_resume TO app`)
	}
	guardAccounts(t, server+"guarded")
	return []string{
		"TEST_PRIMARY_URL=" + jdbcURL(t, server+"DATABASE"),
		"TEST_REPLICA_URL=" + jdbcURL(t, "postgres://"+startReplica(t, primary)+"/DATABASE"),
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

// replicaScript prints a line once a replica of the server $0 has started, and runs it until standard input closes.
// Without the setting, replaying what a pause has held back would cancel queries.
const replicaScript = `set -e
PATH=$PATH:$(ls -dv /usr/lib/postgresql/*/bin | tail -n 1)
dir=$(mktemp -d)
cd "$dir"
export PGDATA=$dir/data
trap 'pg_ctl stop -s -m immediate || true; rm -r "$dir"' EXIT
trap exit INT TERM PIPE
pg_basebackup -d "$0" -D "$PGDATA" --write-recovery-conf --checkpoint fast --no-sync --no-manifest
pg_ctl start -s -t 180 -l log -o "-F -h 127.0.0.1 -k $dir -p $1 -c max_standby_streaming_delay=-1"
echo started
cat`

// startReplica returns the address of a new streaming replica.
func startReplica(t *testing.T, primary string) string {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	free.Close()
	address := url.URL{Host: free.Addr().String()}
	args := []string{"sh", "-c", replicaScript, primary, address.Port()}
	if os.Geteuid() == 0 {
		args = append([]string{"setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"}, args...)
	}
	cmd := exec.Command(args[0], args[1:]...) // cancelling it with the test would leave the server running
	cmd.Dir, cmd.Stderr = os.TempDir(), t.Output()
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "HOME="+cmd.Dir)
	stdin, err := cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		stdin.Close()
		cmd.Wait()
	})
	if !bufio.NewScanner(stdout).Scan() {
		t.Fatal("the replica did not start")
	}
	return address.Host
}
