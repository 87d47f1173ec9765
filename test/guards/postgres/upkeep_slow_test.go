//go:build slow

package postgres_test

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
)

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
