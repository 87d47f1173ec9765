//go:build slow

package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
)

func TestCooperativeGuardLocksNoTableAndSurvivesAnOwnersDump(t *testing.T) {
	t.Parallel()
	for installer := range installers {
		d := owned(t)
		d.admin = d.as(installer).conn
		d.exec("alter default privileges grant all on tables to app")
		busy := d.stall("lock table invoices, lines, parts, plain")
		d.install(t, cooperative)
		busy.ok("commit")
		d.want("select count(*)::text from pg_event_trigger", "0")
		d.as(installer).ok(enter(42))

		restored := newDatabase(t, "")
		server.Run(t, "sh", "-c", "pg_dump -U tabowner "+d.name+" | psql -Xq1 -v ON_ERROR_STOP=1 "+restored.name)
		restored.admin = restored.as(installer).conn
		restored.wantSound(fence.LevelCooperative)
		restored.app().fails(enter(41), "TF001")
	}
}

func TestCooperativeWritersOutlastATablesWritersUntilRevoked(t *testing.T) {
	t.Parallel()
	d, o := unguarded(t), guards[0]
	d.install(t, cooperative)
	d.install(t, o)
	o.Writers = []string{"tabowner"}
	d.install(t, o)
	d.app().ok(enter(42))

	d.exec("select fence.unprotect('public.invoices'); revoke select on fence.high_water from app")
	if r := d.install(t, postgres.InstallOptions{Cooperative: true}); !finds(r, fence.Note, "app", "no longer a writer") {
		t.Errorf("Install returned the findings %v, want a warning about app", r.Findings)
	}
	d.app().fails(enter(42), "42501")
}
