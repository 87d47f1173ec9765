package mysql_test

import (
	"database/sql"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
)

func TestResetNeedsAnAdministratorAndAnUnchangedMark(t *testing.T) {
	t.Parallel()
	d := impatient(t)
	app := d.server.Open(t, d.app, d.name)
	d.exec(begin + "CALL fence.enter('one', 101, NULL); COMMIT")
	d.unchanged(func() {
		r := fence.Reset{Marks: []fence.NamedMark{{Resource: "one", Token: 101}}, To: 1}
		if _, err := mysql.Reset(t.Context(), app, r); !strings.Contains(hint.Of(err), "administrator") {
			t.Errorf("a writer's reset: %v", err)
		}
		r.Marks[0].Token = 100
		if lowered, err := mysql.Reset(t.Context(), d.root, r); err != nil || len(lowered) > 0 {
			t.Errorf("a mark that has changed: lowered %v, %v", lowered, err)
		}
		d.as(d.app).fails("TF001", "", "SET @fence_reset = 1; "+begin+"CALL fence.enter('one', 1, NULL)")
	})
}

func TestTwoDatabasesOnOneServer(t *testing.T) {
	live, clone := guarded(t), unguarded(t)
	warns := func(r mysql.Inspection) bool {
		return slices.ContainsFunc(r.Findings, func(f fence.Finding) bool {
			return f.Subject == clone.name+".invoices" && strings.Contains(f.Text,
				"shares its marks with "+live.name+".invoices")
		})
	}
	if r := clone.install(clone.options("invoices", "id")); warns(r) {
		t.Errorf("different prefixes: %v", r.Findings)
	}
	same := mysql.InstallOptions{Table: "invoices", Resource: "CONCAT('" + live.name + "/', id)"}
	if r := clone.install(same); !warns(r) {
		t.Errorf("the same names: %v", r.Findings)
	}
	live.exec("DROP DATABASE " + clone.name)
	live.wantLevel(fence.LevelEnforced)
	live.wantFinding(fence.Note, clone.name+".invoices", "fence uninstall TARGET --table "+clone.name+".invoices")
	live.uninstallTable(clone.name + ".invoices")
}

func TestResetLeavesOtherDatabasesMarks(t *testing.T) {
	t.Parallel()
	live := impatient(t)
	clone := unguardedOn(t, live.server)
	clone.install(clone.options("invoices", "id"))
	live.exec(begin + live.enter(5000, "A") + clone.enter(5000, "A") + "COMMIT")
	reset := func(db *sql.DB) ([]fence.NamedMark, error) {
		high, err := mysql.Above(t.Context(), db, 10)
		testkit.Must(t, err)
		return mysql.Reset(t.Context(), db, fence.Reset{Marks: high, To: 10})
	}
	if lowered, err := reset(clone.root); err != nil || len(lowered) != 1 {
		t.Errorf("different prefixes: lowered %v, %v", lowered, err)
	}
	clone.wantMark("A", "10")

	clone.install(live.options("invoices", "id"))
	if _, err := reset(clone.root); err == nil || !strings.Contains(err.Error(), live.name+".invoices") {
		t.Errorf("the same names: %v", err)
	}
	live.wantMark("A", "5000")

	if _, err := reset(live.server.Open(t, "root", "")); err != nil {
		t.Errorf("the whole server: %v", err)
	}
	live.wantMark("A", "10")
}
