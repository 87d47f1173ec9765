package pgtest

import (
	"os"
	"testing"
)

// Another starts an empty server, for the length of a test.
func (s *Server) Another(t testing.TB) *Server {
	t.Helper()
	s.need(t)
	other, err := create(s.config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		other.Stop()
		os.RemoveAll(other.dir)
	})
	return other
}

// Upgrade moves the server's data with pg_upgrade to a new server of the same version, which it returns. That rebuilds
// the catalogs as an upgrade to the next version does.
func (s *Server) Upgrade(t testing.TB) *Server {
	t.Helper()
	next := s.Another(t)
	next.Stop()
	s.Stop()
	err := next.run("pg_upgrade", "-b", s.bin, "-B", s.bin, "-d", s.data(), "-D", next.data(), "-U", "postgres",
		"-O", "-c wal_level=logical -c fsync=off", "--link")
	if err == nil {
		err = next.start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return next
}
