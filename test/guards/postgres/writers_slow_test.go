//go:build slow

package postgres_test

import (
	osexec "os/exec"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
)

func TestBackupRoleWithDefaultPrivilegesKeepsWorkingOrIsNamed(t *testing.T) {
	t.Parallel()
	for grants, works := range map[string]bool{
		"usage on schemas,select on tables,select on sequences": true,
		"usage on schemas,select on tables":                     true,
		"select on tables":                                      false,
		"usage on schemas,select on tables,all on functions":    false,
	} {
		d := unguarded(t)
		role := "backup_" + d.name
		d.exec("create role " + role + " login; grant select on all tables in schema public to " + role)
		for grant := range strings.SplitSeq(grants, ",") {
			d.exec("alter default privileges grant " + grant + " to " + role)
		}
		dump := func() *osexec.Cmd { return osexec.Command("pg_dump", target(t, role, d.name)) }
		testkit.Run(t, dump())
		r := d.install(t, guards[0])
		if named := finds(r, fence.Note, role, "cannot dump the whole database"); named == works {
			t.Errorf("with %s, the findings are %v, want the role to be named: %t", grants, r.Findings, !works)
		}
		if !works { // the warning's remedy
			d.exec("grant usage on schema fence to " + role + "; grant select on all tables in schema fence to " + role)
		}
		testkit.Run(t, dump())
		d.install(t, guards[1])
		testkit.Run(t, dump())
		d.as(role).fails(enter(42), "42501")
	}
}

func TestUninstallKeepsApplicationsAndBackupsWorking(t *testing.T) {
	t.Parallel()
	for _, writer := range []string{"app", "public"} {
		d := unguarded(t)
		url, binary := target(t, "postgres", d.name), testbin.Current(t)
		d.install(t, postgres.InstallOptions{Table: "invoices", Resource: guards[0].Resource, Writers: []string{writer}})
		app, owner := d.app(), d.as("tabowner")
		works := func() {
			t.Helper()
			app.ok(enter(42) + set(42))
			owner.ok("table fence.settings; table fence.high_water; table fence.protected")
		}
		works()
		testkit.Must(t, postgres.Uninstall(t.Context(), d.admin, "invoices", false))
		works()
		other := postgres.InstallOptions{Table: "plain", Resource: "id", Writers: []string{"postgres"}}
		d.exec("alter table plain owner to postgres; revoke all on plain from app")
		if r := d.install(t, other); finds(r, fence.Note, writer, "warning") || finds(r, fence.Note, "tabowner", "warning") {
			t.Errorf("findings %v, want no role to lose a privilege", r.Findings)
		}
		works()
		wantText(t, fenceCommand(t, binary, "status", url), "other writers: "+writer)
		wantText(t, fenceCommand(t, binary, "install", url, "--table=plain", "--resource=id", "--writer=postgres"),
			"writers: postgres\nother writers: "+writer)

		d.exec("revoke select on fence.high_water from " + writer)
		if r := d.install(t, other); !finds(r, fence.Note, writer, "warning: is no longer a writer") {
			t.Errorf("findings %v, want a warning for %s", r.Findings, writer)
		}
		app.fails(enter(42), "42501")
	}
}

func TestNamedWritersStayAndDefaultOnesFollowTheGrants(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	o := postgres.InstallOptions{Table: "invoices", Resource: guards[0].Resource, Keep: fence.KeepWriters}
	d.install(t, o)
	d.exec("revoke all on invoices from app")
	d.install(t, o)
	d.app().fails(enter(42), "42501")
	d.exec("grant select, update on invoices to app")
	d.install(t, o)
	d.app().ok(enter(42))

	named := postgres.InstallOptions{Table: o.Table, Resource: o.Resource, Writers: []string{"tabowner"}}
	if r := d.install(t, named); len(r.Changed) != 1 || r.Changed[0].To != "--writer tabowner" {
		t.Errorf("naming the owner changed %v, want the writers", r.Changed)
	}
	if r := d.install(t, o); len(r.Changed) != 0 || strings.Join(r.Kept, " ") != "--writer tabowner" {
		t.Errorf("reinstalling changed %v and kept %v, want the writers kept", r.Changed, r.Kept)
	}
	d.app().fails(enter(42), "42501")
}

func TestEveryRoleThatLosesAPrivilegeIsNamed(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	former, stray := "former_"+d.name, "stray_"+d.name
	d.exec("create role " + former + "; create role " + stray + "; alter table invoices owner to " + former)
	o := postgres.InstallOptions{Table: "invoices", Resource: "id", Writers: []string{"app"}, Maintainers: []string{"app"}}
	d.install(t, o)
	d.exec("grant usage on schema fence to " + stray + "; grant execute on function fence.raise to " + stray +
		"; reassign owned by " + former + " to tabowner")
	o.Writers, o.Maintainers = []string{"tabowner"}, nil
	want := [][2]string{
		{"app", "is no longer a maintainer of public.invoices"},
		{"app", "is no longer a writer"},
		{former, "can no longer read the guard's tables"},
		{stray, "has lost EXECUTE on fence.raise, USAGE on schema fence"},
	}

	var warnings []string
	config := d.admin.Config()
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { warnings = append(warnings, n.Message) }
	conn, err := pgx.ConnectConfig(t.Context(), config)
	testkit.Must(t, err)
	defer conn.Close(t.Context())
	exec(t, conn, "begin; "+migration(t, o)+"rollback")
	r := d.install(t, o)
	if len(warnings) != len(want) {
		t.Fatalf("the script warned %q, want %q", warnings, want)
	}
	for i, w := range want {
		wantText(t, warnings[i], "^fence: role "+w[0]+" "+w[1])
		if !finds(r, fence.Note, w[0], "warning: "+w[1]) {
			t.Errorf("findings %v, want %q", r.Findings, w)
		}
	}

	o.Maintainers = []string{"app"}
	d.install(t, o)
	uninstall := testkit.Start(t, osexec.Command(testbin.Current(t), "fence", "uninstall", target(t, "postgres", d.name),
		"--table=invoices", "--drop-marks"))
	uninstall.Wait(t)
	wantText(t, uninstall.Output.String(), "marks dropped", "warning: tabowner can no longer present tokens",
		"warning: app is no longer a maintainer of public.invoices")
}
