package sqlite_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestExemptOperationsNeedNoPragmaAndStatusNamesTheGap(t *testing.T) {
	t.Parallel()
	d := unguarded(t, "wal")
	findings := func(operations ...string) string {
		return fmt.Sprint(d.install(sqlite.InstallOptions{Table: "plain", Resource: "'invoices/' || id",
			Exemptions: &sqlite.Exemptions{Operations: operations, Columns: []string{"amount"}}}).Findings)
	}
	guardtest.WantText(t, findings("update"), "weakens plain warning: REPLACE can overwrite")
	guardtest.WantText(t, findings("update", "delete"), "weakens plain warning: REPLACE.*recursive_triggers")
	const off = "pragma recursive_triggers = off; "
	d.ok(off + "insert into plain values ('N', 1); update plain set amount = amount")
	guardtest.WantText(t, fmt.Sprint(d.try(off+"update plain set amount = 9")), "TF002")
	guardtest.WantText(t, fmt.Sprint(d.try(off+"delete from plain")), "TF002")
	d.ok(off + "replace into plain values ('N', 2)")
	guardtest.WantText(t, fmt.Sprint(d.try("pragma recursive_triggers = on; replace into plain values ('N', 3)")), "TF002")
}
