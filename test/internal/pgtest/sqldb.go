package pgtest

import (
	"database/sql"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/highwater/highwater/internal/testkit"
)

// Open returns a database/sql handle, through pgx's own driver.
func (s *Server) Open(t testing.TB, role, database string) *sql.DB {
	t.Helper()
	s.need(t)
	config, err := pgx.ParseConfig(s.url(role, database))
	testkit.Must(t, err)
	db := stdlib.OpenDB(*config)
	t.Cleanup(func() { db.Close() })
	return db
}
