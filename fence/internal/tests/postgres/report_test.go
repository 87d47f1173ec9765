//go:build integration || slow

package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/fence"
)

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
