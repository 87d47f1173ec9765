package pgtest

import (
	"fmt"
	"net/url"
	"os"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// Bouncer starts PgBouncer in transaction mode for the length of a test, with poolSize server connections for each
// role and database. It returns a function that builds the URL for one of the roles.
func (s *Server) Bouncer(t testing.TB, poolSize int, roles ...string) func(role, database string) string {
	t.Helper()
	s.need(t)
	testkit.Requires(t, "pgbouncer")
	port := 6432 + s.next.Add(1) // only names the Unix socket
	config := s.home.Path(fmt.Sprintf("pgbouncer-%d.ini", port))
	text := fmt.Sprintf(`[databases]
* = host=%[1]s port=%[5]d
[pgbouncer]
listen_addr =
listen_port = %[2]d
unix_socket_dir = %[1]s
auth_type = trust
auth_file = %[3]s.users
pool_mode = transaction
default_pool_size = %[4]d
`, s.home.Dir, port, config, poolSize, s.port)
	users := ""
	for _, role := range append(roles, "postgres") {
		users += fmt.Sprintf("%q \"\"\n", role)
	}
	for file, text := range map[string]string{config: text, config + ".users": users} {
		testkit.Must(t, os.WriteFile(file, []byte(text), 0o644))
	}
	target := func(role, database string) string {
		return fmt.Sprintf("postgres://%s@/%s?host=%s&port=%d&sslmode=disable",
			role, database, url.QueryEscape(s.home.Dir), port)
	}
	process, err := s.home.Start("TERM", ping(target("postgres", "postgres")), "pgbouncer", "-q", config)
	t.Cleanup(process.Stop)
	testkit.Must(t, err)
	return target
}
