package postgres_test

import (
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
)

func only(table string, operations ...string) postgres.InstallOptions {
	return postgres.InstallOptions{Table: table, Resource: "'invoices/' || id", Operations: operations}
}

func TestMergeAndTruncateNeedATokenForTheirEffect(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	app := d.app()
	effects := map[string]string{"truncate plain": "delete"}
	if major(d.admin) >= 15 {
		const merge = "merge into plain using (values ('A'), ('N')) s (id) on plain.id = s.id when "
		effects[merge+"matched then update set amount = 1"] = "update"
		effects[merge+"matched then delete"] = "delete"
		effects[merge+"not matched then insert values (s.id)"] = "insert"
	}
	for _, operation := range []string{"insert", "update", "delete"} {
		d.install(t, only("plain", operation))
		for sql, effect := range effects {
			if effect == operation {
				app.fails(sql, "TF002", "TF005")
			} else {
				app.ok("begin; " + sql + "; rollback")
			}
		}
	}
	for _, wrong := range []string{"'{}'", "'{upsert}'", "'{NULL}'", "'{delete}', columns => '{amount}'", "'{delete}', allow_insert => true"} {
		d.as("postgres").fails("select fence.protect('plain', 'id', operations => "+wrong+")", "TF005")
	}
}

func TestMoveBetweenPartitionsNeedsAToken(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	for _, operations := range [][]string{{"update"}, {"insert", "update"}} {
		_, err := postgres.Install(t.Context(), d.admin, only("parts", operations...))
		wantText(t, hint.Of(err), "Add delete")
	}
	d.install(t, only("parts"))
	d.install(t, only("parts", "update", "delete"))
	restored := newDatabase(t, "")
	server.Run(t, "sh", "-c", "pg_dump "+d.name+" | psql -Xq1 -v ON_ERROR_STOP=1 "+restored.name)
	for _, d := range []*database{d, restored} {
		d.as("tabowner").ok("create table parts_3 partition of parts for values in (3)")
		app := d.app()
		app.ok("insert into parts values ('A', 3, 0)")
		const move = "update parts set y = 1 where y = 3"
		app.fails(move, "TF002")
		app.fails("update parts set v = 1 where y = 3", "TF002")
		app.ok(enter(42) + move)
		d.wantSound(fence.LevelEnforced)
	}
}
