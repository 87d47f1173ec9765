//go:build slow

package mysql_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestVerifyJudgesOnlyItsOwnDatabase(t *testing.T) {
	own, other := guarded(t), unguarded(t)
	other.wantLevel(fence.LevelNone)
	other.wantFinding(fence.Broken, "guard", "no table is guarded")
	wantOfServer := func(want fence.Level) {
		t.Helper()
		for _, name := range []string{"", "fence"} {
			if r, err := mysql.Verify(t.Context(), server.Open(t, "root", name)); err != nil || r.Level != want {
				t.Errorf("Verify in the database %q returned %+v, %v; want the level %q", name, r, err, want)
			}
		}
	}
	wantOfServer(fence.LevelEnforced)

	o := other.options(other.name+".invoices", "id")
	o.Mode = fence.Report
	guardtest.WantText(t, fmt.Sprint(own.install(o).Findings), "the mode is report")
	defer other.uninstallTable("invoices")
	own.wantLevel(fence.LevelEnforced)
	own.wantFinding(fence.Note, other.name+".invoices", "not inspected")
	wantOfServer(fence.LevelNone)
}
