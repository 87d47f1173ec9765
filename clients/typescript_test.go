package clients

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTypeScript(t *testing.T) {
	t.Parallel()
	node := startCluster(t, 1).via(0)
	for _, file := range []string{"client", "retries", "waits", "network", "testing", "postgres", "counter"} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			script := nodeScript(t, file+".test.js")
			env := []string{node, "NODE_PATH=/usr/share/nodejs:/usr/local/share/nodejs"} // for node-postgres
			if file == "counter" {
				env = append(env, guardedPostgres(t))
			} else if file == "postgres" {
				setting := guardedPostgres(t)
				env = append(env, setting, "PGBOUNCER_URL="+pooled(t, strings.TrimPrefix(setting, "POSTGRES_URL=")))
			}
			run(t, env, "node", "--expose-gc", script)
		})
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
