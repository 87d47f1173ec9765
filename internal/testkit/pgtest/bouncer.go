package pgtest

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/internal/testkit/daemon"
)

// Bouncer starts PgBouncer in transaction mode for the length of a test, with poolSize server connections for each
// role and database. It returns a function that builds the URL for one of the roles.
func (s *Server) Bouncer(t testing.TB, poolSize int, roles ...string) func(role, database string) string {
	t.Helper()
	s.need(t)
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		absent(t, "pgbouncer is not installed")
	}
	port := 6432 + s.next.Add(1) // only names the Unix socket
	config := filepath.Join(s.dir, fmt.Sprintf("pgbouncer-%d.ini", port))
	text := fmt.Sprintf(`[databases]
* = host=%[1]s port=5432
[pgbouncer]
listen_addr =
listen_port = %[2]d
unix_socket_dir = %[1]s
auth_type = trust
auth_file = %[3]s.users
pool_mode = transaction
default_pool_size = %[4]d
`, s.dir, port, config, poolSize)
	users := ""
	for _, role := range append(roles, "postgres") {
		users += fmt.Sprintf("%q \"\"\n", role)
	}
	for file, text := range map[string]string{config: text, config + ".users": users} {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	target := func(role, database string) string {
		return fmt.Sprintf("postgres://%s@/%s?host=%s&port=%d&sslmode=disable",
			role, database, url.QueryEscape(s.dir), port)
	}
	process, err := daemon.Start(s.dir, s.attr, "TERM", ping(target("postgres", "postgres")), program, "-q", config)
	t.Cleanup(process.Stop)
	if err != nil {
		t.Fatal(err)
	}
	return target
}
