package contract

import (
	"database/sql"
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/cost"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// CostWithoutToken measures what each kind of installation adds to the inserts of a writer that has no lease. open
// returns an empty database; the baseline is a second database without a guard.
func CostWithoutToken(b *testing.B, open func(testing.TB) Database) {
	for _, c := range []struct {
		name    string
		options fence.TableOptions
	}{
		{"cooperative", fence.TableOptions{Cooperative: true}},
		{"exempt operation", jobs("update,delete")},
		{"report mode", fence.TableOptions{Table: "jobs", Resource: "'invoices/jobs'", Mode: fence.Report}},
	} {
		for _, rows := range []int{1, 1000} {
			b.Run(fmt.Sprint(c.name, "/insert ", rows), func(b *testing.B) {
				inserts := func(d Database) func() error {
					_, err := d.Admin.Exec("CREATE TABLE jobs (id INT PRIMARY KEY, state INT)")
					testkit.Must(b, err)
					last := 0
					return func() error {
						last += rows
						_, err := d.Writer.Exec(fmt.Sprintf("INSERT INTO jobs WITH RECURSIVE s (n) AS "+
							"(SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < %d) SELECT %d + n, 0 FROM s", rows, last))
						return err
					}
				}
				d := open(b)
				unguarded, guarded := inserts(open(b)), inserts(d)
				_, err := d.Install(c.options)
				testkit.Must(b, err)
				cost.Compare(b, rows, unguarded, guarded)
			})
		}
	}
}

// CostOfFencing measures each way to fence a transaction with one update, whose token is already the mark. d is an empty
// database. The baseline is the same transaction without any check.
func CostOfFencing(b *testing.B, d Database) {
	for _, table := range []string{"marks", "unguarded", "guarded"} {
		_, err := d.Admin.Exec(fmt.Sprintf("CREATE TABLE %s (id VARCHAR(64) PRIMARY KEY, n BIGINT); "+
			"INSERT INTO %[1]s VALUES ('job', 42)", table))
		testkit.Must(b, err)
	}
	// Install through the command line, which has the default options, unlike d.Install.
	install := func(args ...string) { guardtest.Fence(b, testbin.Current(b), nil, append(args, d.Target)...) }
	const update = "UPDATE unguarded SET n = n + 1 WHERE id = 'job'"
	compare := func(name string, fenced func() error) {
		b.Run(name, func(b *testing.B) { cost.Compare(b, 1, d.transaction(update), fenced) })
	}
	ctx := fence.WithToken(b.Context(), fence.Token{Resource: "job", Number: 42, Holder: "worker"})
	inTx := func(statement string) func() error {
		return func() error {
			return d.InTx(ctx, nil, func(tx *sql.Tx) error {
				_, err := tx.Exec(statement)
				return err
			})
		}
	}

	install((&guard{Database: d}).cooperativeFlags()...)
	if !d.Embedded {
		compare("locking read by hand", d.transaction("SELECT n FROM marks WHERE id = 'job' FOR UPDATE", update))
		compare("cooperative/claim in SQL", d.transaction(fmt.Sprintf(d.Claim, "'job'", 42, "'worker'"), update))
	}
	compare("cooperative/InTx", inTx(update))
	install("install", "--table=guarded", "--resource=id")
	compare("enforcing/InTx", inTx("UPDATE guarded SET n = n + 1 WHERE id = 'job'"))
}

// transaction returns a function that commits the statements as the writer, with a round trip for each.
func (d Database) transaction(statements ...string) func() error {
	return func() error {
		tx, err := d.Writer.Begin()
		if err != nil {
			return err
		}
		defer tx.Rollback()
		for _, s := range statements {
			if _, err := tx.Exec(s); err != nil {
				return err
			}
		}
		return tx.Commit()
	}
}
