package pgtest

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

// Another starts an empty server with the same settings, for the length of a test.
func (s *Server) Another(t testing.TB) *Server {
	t.Helper()
	other := New(s.config...)
	t.Cleanup(other.Close)
	other.need(t)
	return other
}

// Upgrade moves the server's data with pg_upgrade to a new server of the same version, and returns the new server.
// pg_upgrade rebuilds the catalogs as it does in an upgrade to the next version.
func (s *Server) Upgrade(t testing.TB) *Server {
	t.Helper()
	next := s.Another(t)
	next.Stop()
	s.Stop()
	testkit.Must(t, next.home.Run(s.program("pg_upgrade"), "-b", s.bin, "-B", s.bin, "-d", s.home.Data(), "-D", next.home.Data(),
		"-U", "postgres", "-O", "-c wal_level=logical -c fsync=off", "--link"))
	testkit.Must(t, next.start())
	return next
}
