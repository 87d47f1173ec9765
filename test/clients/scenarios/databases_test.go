package scenarios

import (
	"database/sql"
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/internal/mytest"
	"github.com/highwater/highwater/test/internal/pgtest"
)

// startPostgres starts a temporary server, and returns its superuser's URL and connection.
func startPostgres(t *testing.T) (string, *sql.DB) {
	server := pgtest.Start(t)
	return server.TCPURL("postgres"), server.Open(t, "postgres", "postgres")
}

// startMariaDB starts a temporary server, runs setup, and returns the path of its socket.
func startMariaDB(t *testing.T, setup string) string {
	server := mytest.Start(t)
	server.Run(t, setup)
	return server.Socket(t)
}

const payments = "CREATE TABLE payments (invoice varchar(64), amount int, PRIMARY KEY (invoice, amount))"

func guardPayments(t *testing.T, target string) {
	run(t, nil, testbin.Current(t), "fence", "install", target,
		"--table", "payments", "--resource", "'invoices/' || invoice")
}

func guardedPostgres(t *testing.T) (setting string) {
	url, db := startPostgres(t)
	_, err := db.Exec(payments)
	must(t, err)
	guardPayments(t, url)
	return "POSTGRES_URL=" + url
}
