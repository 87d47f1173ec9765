package postgres_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
)

var installers = map[string]fence.Level{"postgres": fence.LevelEnforced, "tabowner": fence.LevelWhilePrivileges}

const maintain = "select fence.maintenance('retention'); "

func TestMaintenanceDropsAndDetachesPartitions(t *testing.T) {
	t.Parallel()
	for installer, level := range installers {
		d := owned(t)
		owner := d.as("tabowner")
		owner.ok(`create table parts_3 partition of parts for values in (3) partition by hash (id);
			create table parts_3a partition of parts_3 for values with (modulus 1, remainder 0)`)
		d.admin = d.as(installer).conn
		d.install(t, shared("parts"))
		d.app().ok(enter(42))
		for _, sql := range []string{
			"drop table parts_1", "alter table parts detach partition parts_2", "alter table parts detach partition parts_3",
		} {
			if installer == "postgres" {
				wantText(t, owner.fails(sql, "TF006").Hint, `^Run SELECT fence.maintenance\(`)
			}
			owner.ok(maintain + sql)
			d.wantSound(level)
		}
		owner.ok("update parts_2 set v = 1; truncate parts_2, parts_3; drop table parts_2, parts_3")
		owner.ok(maintain + "create table parts_4 partition of parts for values in (4)")
		owner.fails("truncate parts_4", "TF005")
		owner.fails(enter(41), "TF001")
		d.wantSound(level)
		d.want("select string_agg(reason, ', ' order by reason) from fence.maintenance_log where reason <> 'retention'",
			"detached partition public.parts_2, detached partition public.parts_3, "+
				"detached partition public.parts_3a, dropped partition public.parts_1")
		unprotect := (&session{d, d.admin}).fails("select fence.unprotect('public.parts_4')", "42704")
		wantText(t, unprotect.Message, "guarded as part of public.parts")
	}
}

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

func TestHintForATimeKeyWorksAsTyped(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec(`create table days ("Day" date, at timestamptz, local timestamp);
		insert into days values ('2024-03-05', '1970-01-01 00:01Z', '1970-01-01 00:02')`)
	for column, want := range map[string]string{`"Day"`: "days/2024-03-05", "at": "days/60", "local": "days/120"} {
		o := postgres.InstallOptions{Table: "days", Resource: "'days/' || " + column}
		_, err := postgres.Install(t.Context(), d.admin, o)
		wantState(t, column, err, "TF005")
		_, instead, _ := strings.Cut(hint.Of(err), "write: ")
		o.Resource = "'days/' || " + instead
		if r := d.install(t, o); len(r.Samples) != 1 || r.Samples[0] != want {
			t.Errorf("%s: samples %q", o.Resource, r.Samples)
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

func TestReinstallKeepsReadersButNotFormerOwners(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	reader, former := "capture_"+d.name, "former_"+d.name
	d.exec("create role " + reader + " login; create role " + former + "; alter table invoices owner to " + former)
	o := postgres.InstallOptions{Table: "invoices", Resource: "id", Writers: []string{"app"}}
	d.install(t, o)
	d.exec("grant usage on schema fence to " + reader + "; grant select on all tables in schema fence to " + reader +
		"; alter table invoices owner to tabowner")
	d.install(t, o)
	d.install(t, guards[1])
	d.exec("select fence.unprotect('public.lines')")
	d.as(reader).ok("table fence.high_water; table fence.settings")
	d.exec("drop role " + former) // fails while it has a grant
}
