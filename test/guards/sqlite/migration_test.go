package sqlite_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestPlanRollsBackWithItsMigration(t *testing.T) {
	t.Parallel()
	d := open(t, place(t, nil))
	script := begin + shopSchema + migration(t, shopInvoices())
	d.fails(script+"select * from later_step", "later_step")
	d.want("select count(*) from sqlite_schema", "0")
	// Some migration tools strip comments.
	d.ok(regexp.MustCompile(`(?m)^\s*--.*\n`).ReplaceAllString(script, "") + "commit")
	d.enforced()
	d.fails(newInvoice+bulkFix, "TF002")
}

func TestRenamedTableKeepsItsOptions(t *testing.T) {
	t.Parallel()
	d := unguarded(t, "delete")
	o := sqlite.InstallOptions{Table: "invoices", Resource: "id", Exemptions: &sqlite.Exemptions{AllowInsert: true}}
	_, err := sqlite.Install(t.Context(), d.db, o)
	testkit.Must(t, err)
	d.ok("alter table invoices rename to bills")
	got, err := sqlite.Install(t.Context(), d.db, sqlite.InstallOptions{Table: "bills", Resource: "id", Keep: fence.KeepAllowInsert})
	if err != nil || len(got.Tables) != 1 || got.Tables[0].Exemptions == nil || !got.Tables[0].AllowInsert {
		t.Errorf("Install returned %+v, %v; want one table that allows inserts", got, err)
	}
}

// guardedBy returns a database in which a release has guarded both tables, and raised the floor to 7.
func guardedBy(t *testing.T, commit string) *database {
	return open(t, place(t, testbin.StoredFile(t, "sqlite", commit, func(binary string) []byte {
		d := unguarded(t, "delete")
		for _, g := range guards {
			guardtest.Fence(t, binary, nil, "install", "--table", g.Table, "--resource", g.Resource, "sqlite:"+d.file)
		}
		guardtest.Fence(t, binary, nil, "raise", "--to", "7", "sqlite:"+d.file)
		content, err := os.ReadFile(d.file)
		testkit.Must(t, err)
		return content
	})))
}

func TestStoredGuardOfAReleaseUpgrades(t *testing.T) {
	t.Parallel()
	guardtest.EachDistinctRelease(t, "sqlite", upgradeFrom)
}

func upgradeFrom(t *testing.T, commit string) {
	d, program := guardedBy(t, commit), testbin.Oldest(t)
	released := func(args ...string) { t.Helper(); guardtest.Fence(t, program, nil, append(args, "sqlite:"+d.file)...) }
	d.ok(begin + "insert into fence_claim (resource, token, holder) values ('invoices/A', 42, 'worker')" + end)
	works := func() {
		t.Helper()
		if s, err := sqlite.Status(t.Context(), d.db); err != nil || s.Level == fence.LevelNone || s.Least != 7 {
			t.Errorf("status %+v, %v", s, err)
		}
		if m, err := sqlite.Mark(t.Context(), d.db, "invoices/A"); err != nil || m.Number != 42 || m.Holder != "worker" {
			t.Errorf("mark %+v, %v", m, err)
		}
		d.fails(bulkFix, "TF002")
		d.fails("delete from lines", "TF002")
		d.fails(set("41"), "TF001")
		d.ok(set("42"))
	}
	works()
	p := d.probe()
	guardtest.WantConformance(t, few{p, p.Paths()[:1]}, &guardtest.Authority{Last: 100}, conform.Options{Resource: "verify"})
	testkit.Must(t, p.Close())
	released("raise", "--resource", "wrong", "--to", "5000")
	reset := fence.Reset{Marks: []fence.NamedMark{{Resource: "wrong", Token: 5000}}, To: 200}
	if lowered, err := sqlite.Reset(t.Context(), d.db, reset); err != nil || len(lowered) != 1 {
		t.Errorf("lowered %v, %v", lowered, err)
	}

	o := guards[0]
	d.unchanged(func() { d.install(o) })
	released("verify", "--static")
	o.Exemptions = &sqlite.Exemptions{Columns: []string{"amount"}, AllowInsert: true}
	d.unchanged(func() { d.install(o) })
	works()
	d.ok("update invoices set customer = 'c2'; insert into invoices (id) values ('new')")
}

func TestPrintedScriptKeepsReportingLostMarks(t *testing.T) {
	t.Parallel()
	d := guarded(t, "wal")
	d.ok(set("50") + "; " + dropAll)
	for range 2 {
		d.ok(begin + migration(t, guards[0]) + "commit")
		d.broken("fence_high_water", "the marks were lost")
	}
	_, err := sqlite.Raise(t.Context(), d.db, "", 51)
	testkit.Must(t, err)
	d.sound()
	d.fails(set("49"), "TF001")
}
