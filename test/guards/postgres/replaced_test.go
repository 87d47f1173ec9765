package postgres_test

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
)

// The tables' owner installs these guards, because a superuser's guard refuses to rename or drop a table.

func TestReplacedTableKeepsItsWritersButNotItsGuard(t *testing.T) {
	t.Parallel()
	d := owned(t)
	d.install(t, guards[0])
	d.exec("alter table invoices rename to older; create table invoices (like older)")
	d.install(t, guards[0])
	d.exec("grant all on invoices to app") // after the installation, as many migrations do
	app := d.app()
	app.ok("update older set amount = 1")
	app.fails("insert into invoices values ('A', 0)", "TF002")
	app.ok(enter(42) + "insert into invoices values ('A', 0)")

	d.exec("drop table invoices; create table invoices (like older)")
	if r := d.install(t, guards[0]); finds(r, fence.Note, "", "no longer guarded") {
		t.Errorf("after a drop, Install returned the findings %v, want none about a replaced table", r.Findings)
	}
	d.want("select count(*)::text from fence.protected", "1")
}

func TestTablesThatExchangeNamesStayGuarded(t *testing.T) {
	t.Parallel()
	d := owned(t)
	d.install(t, guards[0])
	d.install(t, postgres.InstallOptions{Table: "plain", Resource: "'invoices/' || id"})
	d.exec("alter table invoices rename to x; alter table plain rename to invoices; alter table x rename to plain")
	d.install(t, guards[0])
	d.app().fails(set(1), "TF002")
	d.app().fails("update plain set amount = 1", "TF002")
	d.wantSound(fence.LevelWhilePrivileges)
}

func TestOriginalThatBecomesAPartitionIsRepaired(t *testing.T) {
	t.Parallel()
	for _, g := range []postgres.InstallOptions{
		{Table: "plain", Resource: "'invoices/' || id"},
		{Table: "parts", Resource: "'invoices/' || id", Columns: []string{"v"}},
	} {
		d := owned(t)
		d.install(t, g)
		d.exec(fmt.Sprintf(`alter table %s rename to original; create table %[1]s (like original) partition by list (id);
			alter table %[1]s attach partition original default; grant all on %[1]s to app`, g.Table))
		d.app().fails(enter(42), "TF005")
		if r := d.install(t, g); finds(r, fence.Note, "public.original", "no longer guarded") {
			t.Errorf("Install returned the findings %v, want none about the partition", r.Findings)
		}
		app := d.app()
		app.fails("delete from original where id = 'A'", "TF002")
		app.fails("truncate original", "TF005")
		app.ok(enter(42) + "delete from " + g.Table + " where id = 'A'")
		d.wantSound(fence.LevelWhilePrivileges)
	}
}

// addTenant creates a schema with a table of invoices, whose resources have no prefix.
func (d *database) addTenant(name string) postgres.InstallOptions {
	d.exec(fmt.Sprintf("create schema %s; create table %[1]s.invoices (tenant text, id text)", name))
	return postgres.InstallOptions{Table: name + ".invoices", Resource: "tenant || '/invoices/' || id", Writers: []string{"app"}}
}

func TestDroppedSchemaStopsNoOtherTenant(t *testing.T) {
	t.Parallel()
	const claim = "select fence.enter('b/invoices/1', 42)"
	d := owned(t) // its public.invoices has no guard, like a template for tenants
	d.install(t, d.addTenant("a"))
	d.install(t, d.addTenant("b"))
	d.exec("drop schema a cascade")
	d.app().ok(claim)
	d.addTenant("not_yet_guarded")
	d.app().ok(claim)

	d.exec("create schema a")
	wantText(t, d.app().fails(claim, "TF005").Message, "a.invoices is gone")
	d.exec("create table a.invoices (tenant text, id text)")
	wantText(t, d.app().fails(claim, "TF005").Message, "a.invoices has lost its triggers")
}

func TestTableThatIsRebuiltInAnotherSchemaIsNoticed(t *testing.T) {
	t.Parallel()
	const claim = "select fence.enter('a/invoices/1', 42)"
	const rebuild = "create table moved.copy (like moved.invoices); drop table moved.invoices; alter table moved.copy rename to invoices"
	d := owned(t)
	d.install(t, d.addTenant("a"))
	d.exec("create schema moved; alter table a.invoices set schema moved; drop schema a; " + rebuild)
	wantText(t, d.app().fails(claim, "TF005").Message, "a.invoices is gone")

	d.exec("drop schema moved cascade")
	d.install(t, d.addTenant("a"))
	d.install(t, d.addTenant("b"))
	d.exec("alter schema a rename to moved; " + rebuild)
	wantText(t, d.app().fails(claim, "TF005").Message, "a.invoices is gone")
}

func TestMovedTableIsNoDroppedTenant(t *testing.T) {
	t.Parallel()
	const claim = "select fence.enter('a/invoices/1', 42)"
	const move = "create schema moved; alter table a.invoices set schema moved; drop schema a; drop table moved.invoices; "
	const fill = "; insert into moved.invoices values ('a', '1')"
	for _, rebuild := range []string{
		"create table moved.invoices (tenant text, id text)" + fill,
		`create table moved.invoices (tenant text, id text) partition by list (id);
			create table moved.rest partition of moved.invoices default` + fill,
	} {
		d := owned(t)
		d.install(t, d.addTenant("a"))
		d.install(t, d.addTenant("b"))
		d.exec(move + rebuild)
		wantText(t, d.app().fails(claim, "TF005").Message, "a.invoices is gone")
		d.exec("update fence.protected set rel = 4000000000, root = 4000000000 where relname = 'a.invoices'") // as if restored
		wantText(t, d.app().fails(claim, "TF005").Message, "a.invoices is gone")
		d.install(t, postgres.InstallOptions{Table: "moved.invoices", Resource: "tenant || '/invoices/' || id"})
		d.app().ok(claim)
	}

	d := owned(t)
	d.install(t, guards[0]) // the same name, but another prefix
	d.install(t, d.addTenant("a"))
	d.exec(move + "create table moved.bills (tenant text, id text)")
	wantText(t, d.app().fails(claim, "TF005").Message, "a.invoices is gone")
}

func TestRenamedTenantKeepsItsGuardWhenItsNameIsReused(t *testing.T) {
	t.Parallel()
	d := owned(t)
	d.install(t, d.addTenant("a"))
	d.exec("alter schema a rename to b; grant usage on schema b to app; grant all on b.invoices to app")
	tenant := d.addTenant("a")
	d.install(t, tenant)
	d.app().fails("insert into b.invoices values ('b', '1')", "TF002")

	d.exec("drop schema b cascade; create schema archive; alter table a.invoices set schema archive")
	d.exec("create table a.invoices (like archive.invoices)")
	d.install(t, tenant) // a swap, which takes the guard off the original
	d.exec("drop table archive.invoices")
	d.app().ok("select fence.enter('a/invoices/1', 42)")
}

func TestUpgradeRefusesATableThatLostItsGuardEarlier(t *testing.T) {
	t.Parallel()
	const lastWithoutTheCheck = "27f73b5"
	const rebuild = "alter table parts rename to x; create table parts (like x); drop table x; grant all on parts to app"
	earlier := func(migration string) *database {
		d := owned(t)
		d.installAs(t, lastWithoutTheCheck, "invoices", "parts")
		d.exec(migration)
		return d
	}
	for _, change := range []string{rebuild, "drop table parts", "alter table parts rename to x; create table parts (other int)"} {
		d := earlier(change)
		_, err := postgres.Install(t.Context(), d.admin, guards[0])
		wantText(t, fmt.Sprint(err), "first run highwater fence uninstall TARGET --table public.parts")
		wantState(t, "the script", try(d.admin, migration(t, guards[0])), "TF005")
		d.app().ok(enter(42) + set(1))

		testkit.Must(t, postgres.Uninstall(t.Context(), d.admin, "public.parts", false))
		d.install(t, guards[0])
		d.app().ok(enter(42) + set(2))
	}

	d := earlier("")
	d.install(t, guards[0])
	d.exec("drop table parts") // the upgrade covers the tables that were not reinstalled
	d.app().fails(enter(42), "TF005")

	d = earlier(rebuild)
	d.install(t, guards[2]) // the repair is also an upgrade
	d.app().ok(enter(42) + set(1))
	d.wantSound(fence.LevelWhilePrivileges)
}
