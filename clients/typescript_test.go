package clients

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

const nodeTools = "/var/cache/highwater/node" // see typescript/scripts/install

const typeScriptPage = "../docs/develop/typescript-client.md"

// nodeJS is what tests run as "node". HIGHWATER_TEST_NODE is newest, lts or oldest.
var nodeJS = filepath.Join(nodeTools, cmp.Or(os.Getenv("HIGHWATER_TEST_NODE"), "newest"), "only-node/node")

var compileTypeScript = sync.OnceValues(func() ([]byte, error) {
	const script = `cp -r package.json test "$0" && ln -s "$1" "$0" && scripts/tsc --outDir "$0/dist"`
	cmd := exec.Command("sh", "-c", script, scratch, nodeTools+"/libraries/node_modules")
	cmd.Dir = "typescript"
	return cmd.CombinedOutput()
})

// nodeScript returns the path of a file of typescript/test in a compiled copy of the package.
func nodeScript(t testing.TB, name string) string {
	t.Helper()
	requires(t, nodeJS)
	if out, err := compileTypeScript(); err != nil {
		t.Fatalf("tsc: %v\n%s", err, out)
	}
	return filepath.Join(scratch, "test", name)
}

func TestTypeScriptHoldsLeasesAndFencesWrites(t *testing.T) {
	t.Parallel()
	node := startCluster(t, 1).via(0)
	for _, file := range []string{
		"client", "retries", "overload", "events", "tls", "waits", "network", "testing", "postgres", "counter",
		"copies", "patterns",
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			script := nodeScript(t, file+".test.js")
			env := []string{node}
			if file == "counter" || file == "copies" {
				env = append(env, guardedPostgres(t))
			} else if file == "postgres" {
				setting := guardedPostgres(t)
				env = append(env, setting, "PGBOUNCER_URL="+pooled(t, strings.TrimPrefix(setting, "POSTGRES_URL=")))
			}
			run(t, env, "node", "--expose-gc", script, typeScriptPage)
		})
	}
}

func TestTypeScriptLibraries(t *testing.T) {
	t.Parallel()
	recipes := nodeScript(t, "recipes.test.js")
	socket := startMariaDB(t, "CREATE DATABASE shop; USE shop; "+payments)
	guardPayments(t, "mysql://root@/shop?socket="+socket)
	env := []string{guardedPostgres(t), "MYSQL_URL=mysql://root@localhost/shop?socketPath=" + socket}
	run(t, env, "node", recipes, typeScriptPage)
	run(t, env, "node", nodeScript(t, "mysql.test.js"))
}

// typescript/scripts/matrix sets HIGHWATER_TEST_RUNTIME to the command of Bun or Deno.
func TestTypeScriptSmoke(t *testing.T) {
	t.Parallel()
	args := append(strings.Fields(cmp.Or(os.Getenv("HIGHWATER_TEST_RUNTIME"), "node")), nodeScript(t, "smoke.js"))
	if out := run(t, []string{startCluster(t, 1).via(0), guardedPostgres(t)}, args...); out != "ok\n" {
		t.Errorf("printed %q, want ok", out)
	}
}

func TestTypeScriptWithoutFetch(t *testing.T) {
	t.Parallel()
	run(t, []string{startCluster(t, 1).via(0)}, "node", nodeScript(t, "client.test.js"), "no-fetch")
}

// pooled starts PgBouncer in transaction mode in front of a database, and returns its URL.
func pooled(t *testing.T, database string) string {
	const pgbouncer = "/usr/sbin/pgbouncer"
	requires(t, pgbouncer)
	u, err := url.Parse(database)
	must(t, err)
	free, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	free.Close()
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
`, u.Hostname(), u.Port(), u.User.Username(), password, free.Addr().(*net.TCPAddr).Port)
	if os.Getuid() == 0 {
		config += "user = nobody\n"
	}
	file := filepath.Join(t.TempDir(), "pgbouncer.ini")
	must(t, os.WriteFile(file, []byte(config), 0o600))
	startWorker(t, "pgbouncer", nil, pgbouncer, "--quiet", file)
	u.Host = free.Addr().String()
	eventually(t, "PgBouncer", func() bool {
		conn, err := net.Dial("tcp", u.Host)
		return err == nil && conn.Close() == nil
	})
	return u.String()
}
