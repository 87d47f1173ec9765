package postgres_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
)

// A writer folds the queue into the counts if its transaction ID is a multiple of 256. The whole server shares those IDs,
// autovacuum too, so the test writes until it gets one.
func TestReportModeFolds(t *testing.T) {
	t.Parallel()
	d, o := guarded(t), guards[0]
	d.exec("create publication everything for all tables")
	o.Mode = fence.Report
	d.install(t, o)
	app := d.app()
	writes, folded := 0, 0
	for folds := 0; folds < 2; { // the first fold inserts the count, and the second adds to it
		var xid int64
		testkit.Must(t, app.conn.QueryRow(t.Context(),
			"update invoices set amount = 1 where id = 'A' returning txid_current()").Scan(&xid))
		writes++
		if xid%256 == 0 {
			folds++
			folded = writes
		}
		got := d.text(`select format('%s folded, %s queued', coalesce(sum(transactions), 0),
			(select count(*) from fence.report_queue)) from fence.report`)
		if want := fmt.Sprintf("%d folded, %d queued", folded, writes-folded); got != want {
			t.Fatalf("after transaction %d, the report has %s, want %s", xid, got, want)
		}
	}
}

func TestRepeatableReadWritersEmptyTheReportQueue(t *testing.T) {
	t.Parallel()
	d, o := unguarded(t), guards[0]
	o.Mode = fence.Report
	d.install(t, o)
	const begin = "begin isolation level repeatable read; "
	app, outdated := d.app(), d.as("postgres")
	app.ok(begin + set(1) + "commit")
	outdated.ok(begin + "select 1")
	writes := int64(1)
	for ; d.text("select count(*)::text from fence.report_queue") != "0"; writes++ {
		if writes == 10_000 {
			t.Fatalf("fence.report_queue was never emptied in %d transactions", writes)
		}
		app.ok(begin + set(1) + "commit")
	}
	outdated.ok("select fence._fold(); commit")
	if got := d.status().Reported; len(got) != 1 || got[0].Transactions != writes {
		t.Errorf("Status reported %+v, want %d transactions", got, writes)
	}
}
