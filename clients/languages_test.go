package clients

import (
	"testing"

	"github.com/highwater/highwater/internal/testkit/testbin"
)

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
