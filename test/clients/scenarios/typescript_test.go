package scenarios

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/internal/redistest"
)

var typeScriptPage = testkit.Path("clients/typescript/reference.md")

func TestTypeScriptHoldsLeasesAndFencesWrites(t *testing.T) {
	t.Parallel()
	node := startCluster(t, 1).via(0)
	for _, file := range []string{
		"client.test.js", "retries.test.js", "overload.test.js", "events.test.js", "tls.test.js", "waits.test.js",
		"network.test.js", "testing.test.js", "postgres.test.js", "counter.test.js", "copies.test.js", "patterns.test.js",
	} {
		name := strings.TrimSuffix(file, ".test.js")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			script := nodeScript(t, file)
			env, input := []string{node}, typeScriptPage
			if name == "patterns" {
				input = testkit.Path("clients/typescript/recipes.md")
			} else if name == "retries" {
				input = testkit.Path("clients/testdata/retries.json")
			} else if name == "counter" || name == "copies" {
				env = append(env, guardedPostgres(t))
			} else if name == "postgres" {
				setting := guardedPostgres(t)
				env = append(env, setting, "PGBOUNCER_URL="+pooled(t, strings.TrimPrefix(setting, "POSTGRES_URL=")))
			}
			run(t, env, "node", "--expose-gc", script, input)
		})
	}
}

func TestTypeScriptLibraries(t *testing.T) {
	t.Parallel()
	recipes := nodeScript(t, "recipes.test.js")
	socket := startMariaDB(t, "CREATE DATABASE shop; USE shop; "+payments)
	guardPayments(t, "mysql://root@/shop?socket="+socket)
	env := []string{guardedPostgres(t), "MYSQL_URL=mysql://root@localhost/shop?socketPath=" + socket}
	prisma := testkit.ByTier(t, "", "", nodeTools+"/prisma/node_modules")
	env = append(env, "PRISMA_MODULES="+prisma)
	run(t, env, "node", recipes, typeScriptPage)
	run(t, env, "node", nodeScript(t, "orms.test.js"))
	run(t, env, "node", nodeScript(t, "mysql.test.js"))
}

func TestTypeScriptWithoutFetch(t *testing.T) {
	t.Parallel()
	run(t, []string{startCluster(t, 1).via(0)}, "node", nodeScript(t, "client.test.js"), "no-fetch")
}

// pooled starts PgBouncer in transaction mode in front of a database, and returns its URL.
func pooled(t *testing.T, database string) string {
	const pgbouncer = "/usr/sbin/pgbouncer"
	testkit.Requires(t, pgbouncer)
	u, err := url.Parse(database)
	must(t, err)
	port := testkit.FreePort(t)
	password, _ := u.User.Password()
	config := fmt.Sprintf(`[databases]
* = host=%s port=%s user=%s password=%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = any
pool_mode = transaction
server_round_robin = 1
`, u.Hostname(), u.Port(), u.User.Username(), password, port)
	if os.Getuid() == 0 {
		config += "user = nobody\n"
	}
	file := filepath.Join(t.TempDir(), "pgbouncer.ini")
	must(t, os.WriteFile(file, []byte(config), 0o600))
	pooler := testkit.Start(t, exec.Command(pgbouncer, file))
	u.Host = fmt.Sprint("127.0.0.1:", port)
	pooler.Await(t, "PgBouncer to listen", func() bool {
		conn, err := net.Dial("tcp", u.Host)
		return err == nil && conn.Close() == nil
	})
	return u.String()
}

func TestBullMQApplicationsKeepTheirBehaviour(t *testing.T) {
	t.Parallel()
	run(t, []string{"BROKER=" + redistest.Start(t).Addr()}, "node", nodeScript(t, "flows.test.js"))
}
