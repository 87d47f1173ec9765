//go:build slow

package postgres_test

import (
	"path/filepath"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
)

// Both give the marks' table a new file, as TRUNCATE does. Once every mark has risen, no row is older than that file.
func TestMarksAreNotLostByAnUpgradeOrAParallelRestore(t *testing.T) {
	t.Parallel()
	old := server.Another(t)
	options := postgres.InstallOptions{Table: "invoices", Resource: "id"}
	d := &database{t, "postgres", old.Connect(t, "postgres", "postgres")}
	d.exec("create table invoices (id text)")
	d.install(t, options)
	d.exec(enter(41))
	d.exec("vacuum full")
	dump := filepath.Join(d.admin.Config().Host, "dump")
	old.Run(t, "pg_dump", "-Fc", "-f", dump, "postgres")

	upgraded := old.Upgrade(t)
	restored := upgraded.Database(t, "")
	upgraded.Run(t, "pg_restore", "-j", "2", "-d", restored, dump)
	for _, name := range []string{"postgres", restored} {
		d := &database{t, name, upgraded.Connect(t, "postgres", name)}
		wantLost := func(after string, want bool) {
			t.Helper()
			if s := d.status(); finds(s.Inspection, fence.Broken, "guard", "marks were lost") != want {
				t.Errorf("database %s after %s: findings %v, want lost marks: %t", name, after, s.Findings, want)
			}
		}
		d.exec(enter(42))
		wantLost("a new holder", false)
		d.install(t, options)
		wantLost("a reinstallation", false)
		d.exec(`drop event trigger fence_start; drop event trigger fence_ddl;
			alter table fence.high_water disable trigger fence_never_empty`)
		d.exec("truncate fence.high_water")
		d.install(t, options)
		wantLost("TRUNCATE", true)
	}
}
