package contract

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/cost"
	"github.com/highwater/highwater/internal/testkit"
)

// CostWithoutToken measures what each installation adds to the inserts of a writer that has no lease. open returns an
// empty database; the baseline is another one without a guard.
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
