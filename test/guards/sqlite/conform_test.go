package sqlite_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// tampered is a real SQLite guard whose scratch table is changed before the check uses it.
type tampered struct {
	conform.Target
	table *conform.ExemptTable
}

func (p tampered) ExemptTable(context.Context) (*conform.ExemptTable, error) { return p.table, nil }

func exemptGuard(t *testing.T) (tampered, *sql.DB) {
	testkit.SkipIfShort(t, "runs the whole check")
	must := func(_ any, err error) {
		t.Helper()
		testkit.Must(t, err)
	}
	file := filepath.Join(t.TempDir(), "shop.db")
	db, err := sql.Open("sqlite", file)
	must(db, err)
	t.Cleanup(func() { db.Close() })
	must(db.Exec("CREATE TABLE invoices (id TEXT PRIMARY KEY)"))
	must(sqlite.Install(t.Context(), db, sqlite.InstallOptions{
		Table: "invoices", Resource: "id", Exemptions: &sqlite.Exemptions{Maintainers: []string{"ops"}},
	}))
	probe, err := sqlite.Probe(t.Context(), file)
	must(probe, err)
	t.Cleanup(func() { probe.Close() })
	table, err := probe.ExemptTable(t.Context())
	must(table, err)
	return tampered{probe, table}, db
}

// exemptionFailures returns what failed, one result a line.
func exemptionFailures(t *testing.T, p tampered) (failed string) {
	report, err := conform.Run(t.Context(), p, &guardtest.Authority{Last: 40}, conform.Options{Resource: conform.ProbeResource})
	testkit.Must(t, err)
	for _, x := range report.Failed() {
		failed += x.What + "\n"
	}
	return failed
}

func TestUnrecordedMaintenanceIsFound(t *testing.T) {
	p, _ := exemptGuard(t)
	p.table.CountMaintenance = "SELECT 0"
	if got := exemptionFailures(t, p); got != "maintenance is recorded\n" {
		t.Errorf("failed: %q", got)
	}
}

func TestExemptionsThatAllowEverythingAreFound(t *testing.T) {
	p, db := exemptGuard(t)
	p.table.Name = "unguarded"
	if _, err := db.Exec("CREATE TABLE unguarded (resource, n, value, note, PRIMARY KEY (resource, n))"); err != nil {
		t.Fatal(err)
	}
	got := exemptionFailures(t, p)
	for _, want := range []string{"outdated", "resource name", "add a row", "upsert", "deleted row", "after maintenance"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is not among the failures:\n%s", want, got)
		}
	}
}

func TestInsertThatOvertakesTheFirstClaimIsFound(t *testing.T) {
	// A claim that is merely slow looks like one that waits, so a loaded machine may need another run.
	for range 10 {
		p, _ := exemptGuard(t)
		begin := p.table.Begin
		p.table.Begin = func(ctx context.Context, s []conform.Statement, tokens ...fence.Token) (conform.Pending, error) {
			if slices.Contains(s[0].Args, any(conform.ProbeResource+"/first-claim")) {
				return conform.Hold(func(inside func() error) error { return inside() }) // takes no lock
			}
			return begin(ctx, s, tokens...)
		}
		if strings.Contains(exemptionFailures(t, p), "first claim") {
			return
		}
	}
	t.Error("the check passed")
}
