package postgres_test

import (
	"regexp"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
)

var installers = map[string]fence.Level{"postgres": fence.LevelEnforced, "tabowner": fence.LevelWhilePrivileges}

const maintain = "select fence.maintenance('retention'); "

func TestRestoreOverAGuard(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	dump := func() string {
		file := writeFile(t, server.Run(t, "pg_dump", "-Fc", d.name))
		return file
	}
	restore := func(file string) string {
		return server.Feed(t, file, "sh", "-c",
			"pg_restore --clean --if-exists --single-transaction -d "+d.name+" 2>&1 && echo restored || true")
	}
	const intact = "select count(*) || ' ' || to_regclass('invoices_pkey') from invoices"
	early := dump()
	if r := d.install(t, shared("invoices")); !finds(r, fence.Note, "public.invoices", "warning: pg_restore --clean") {
		t.Errorf("findings %v", r.Findings)
	}
	d.exec(enter(42))
	wantText(t, restore(early), `fence.unprotect\('public.invoices'\).*Restore over a guard`)
	d.want(intact, "3 invoices_pkey")

	d.exec("select fence.unprotect('public.invoices')")
	wantText(t, restore(early), "^restored")
	d.install(t, shared("invoices"))
	d.want(intact, "3 invoices_pkey")
	d.app().fails(enter(41), "TF001")

	late := dump()
	d.exec(enter(50))
	wantText(t, restore(late), "^restored")
	d.admin = d.as("postgres").conn
	if r := d.wantSound(fence.LevelEnforced); !finds(r, fence.Note, "public.invoices", "restored from a dump") {
		t.Errorf("findings %v", r.Findings)
	}
}

func TestInstallSaysWhichTablesShareResourceNames(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec("create schema a; create schema b; create table a.jobs (id int); create table b.jobs (id int)")
	d.install(t, postgres.InstallOptions{Table: "a.jobs", Resource: "'jobs/' || id"})
	for resource, shares := range map[string]bool{`'jobs/'||"id"::text`: true, "'b/jobs/' || id": false} {
		r := d.install(t, postgres.InstallOptions{Table: "b.jobs", Resource: resource})
		if finds(r, fence.Note, "a.jobs", "warning: shares its resource names with b.jobs") != shares {
			t.Errorf("%s: findings %v", resource, r.Findings)
		}
	}
}

func TestHintForRefusedDDLWorksAsTyped(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	admin := d.as("postgres")
	for _, sql := range []string{"alter table parts_1 rename to old", "drop table lines"} {
		unprotect := regexp.MustCompile(`SELECT fence.unprotect\(.*?\)`).FindString(admin.fails(sql, "TF006").Hint)
		admin.ok(unprotect + "; " + sql)
	}
}

func TestConstantResourceGuardsTheWholeTable(t *testing.T) {
	t.Parallel()
	for _, columns := range [][]string{nil, {"amount"}} {
		d := unguarded(t)
		r := d.install(t, postgres.InstallOptions{Table: "invoices", Resource: "'catalog/writer'", Columns: columns})
		if r.Level != fence.LevelEnforced || len(r.Samples) != 3 || r.Samples[0] != "catalog/writer" {
			t.Errorf("%+v", r)
		}
		app := d.app()
		app.fails(set(1), "TF002")
		app.ok(claim("catalog/writer", 42) + "update invoices set amount = 1; insert into invoices values ('N'); " +
			"delete from invoices where id = 'B'")
		app.fails(claim("catalog/writer", 41), "TF001")
	}
}

func TestRejectedInsertShowsTheMarkOfItsName(t *testing.T) {
	t.Parallel()
	d := evicting(t, "postgres", long)
	app := d.app()
	app.ok(enter(8642) + "delete from invoices where id = 'A'")
	e := app.fails("insert into invoices values ('A')", "TF002")
	wantText(t, e.Message+e.Detail, "has a mark, high_water=8642 resource=invoices/A", `"high_water" : 8642`)
}
