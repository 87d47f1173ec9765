package postgres_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// A superuser's guard refuses these migrations, so the tables' owner installs it.
func TestLostGuards(t *testing.T) {
	t.Parallel()
	contract.RunLostGuards(t, func(t *testing.T) contract.Database { return ownedContract(t) })
}

func ownedContract(t testing.TB) contract.Database {
	d := owned(t)
	d.exec("alter default privileges grant all on tables to app")
	c := d.contract("tabowner")
	c.FollowsRenames = true
	c.Client = func(script string) error { return d.as("tabowner").try(script) }
	return c
}

// The clients share one server connection, and so its passes.
func TestLostGuardIsNoticedThroughAPooler(t *testing.T) {
	t.Parallel()
	d := owned(t)
	d.install(t, guards[0])
	d.install(t, postgres.InstallOptions{Table: "plain", Resource: "'plain/' || id"})
	url := server.Bouncer(t, 1, "app")("app", d.name)
	one, two := d.dial(url), d.dial(url)
	d.exec("drop table plain; create table plain (id text)")
	for range 2 {
		one.ok("begin; " + enter(42) + set(1) + "commit")
		two.fails("begin; select fence.enter('plain/A', 42)", "TF005")
	}
}

func TestPartitionsComeAndGoWithoutStoppingJobs(t *testing.T) {
	t.Parallel()
	d := owned(t)
	d.install(t, guards[2])
	d.exec("drop table parts_2; create table parts_3 partition of parts for values in (3); alter table parts detach partition parts_1")
	d.app().ok(enter(42) + "insert into parts values ('A', 3, 0)")

	// A new parent takes the name, and the old one becomes its partition.
	d.exec(`alter table parts rename to parts_old; create table parts (like parts_old) partition by list (v);
		alter table parts attach partition parts_old default`)
	guardtest.WantText(t, d.app().fails(enter(42), "TF005").Message, "public.parts has lost its triggers")
	d.exec("drop table parts; create table parts (id text, y int) partition by list (y); create table parts_4 partition of parts default")
	d.exec("grant all on parts to app")
	d.app().fails("select fence.enter_many('{\"invoices/A\": 42}')", "TF005")
	d.install(t, guards[2])
	d.app().ok(enter(42))
	d.wantSound(fence.LevelWhilePrivileges)
}

func TestPrintedUninstallLetsAMigrationDropTheTable(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	script, err := postgres.PlanUninstall(fence.UninstallScript{Table: "lines", NoTransaction: true})
	testkit.Must(t, err)
	d.exec("begin; " + script + "drop table lines; commit")
	d.app().ok(enter(42) + set(1))
	d.wantSound(fence.LevelEnforced)
}

func TestUninstallFindsADroppedTableOnTheSearchPath(t *testing.T) {
	t.Parallel()
	d := owned(t)
	d.exec(`create schema a; create schema b; create table a."Jobs" (id text); create table b."Jobs" (id text)`)
	for _, table := range []string{`a."Jobs"`, `b."Jobs"`} {
		d.install(t, postgres.InstallOptions{Table: table, Resource: "id"})
	}
	d.exec(`drop table a."Jobs", b."Jobs"; set search_path = b, a`)
	testkit.Must(t, postgres.Uninstall(t.Context(), d.admin, `"Jobs"`, false))
	d.want("select string_agg(relname, ' ') from fence.protected", `a."Jobs"`)
	d.exec("drop schema a")
	testkit.Must(t, postgres.Uninstall(t.Context(), d.admin, `A."Jobs"`, false))
	d.want("select count(*)::text from fence.protected", "0")
}

func TestCheckForLostTriggersIgnoresOtherPrefixes(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	add := func(from, to int) {
		d.exec(fmt.Sprintf(`do $$ begin for i in %d..%d loop execute format('create table t%%s (id text)', i);
			perform fence.protect(('t' || i)::regclass, format('''t%%s/'' || id', i)); end loop; end $$`, from, to))
	}
	// reads counts the rows that a claim reads from the guard's list and the catalogs, once the server has its plans.
	reads := func(resource string) int {
		s := d.as("postgres")
		claim := "select fence.enter('" + resource + "', 42); "
		s.ok("begin; " + strings.Repeat("savepoint s; "+claim+"rollback to s; ", 8))
		count := func() (n int) {
			testkit.Must(t, s.conn.QueryRow(t.Context(), `select sum(pg_stat_get_xact_tuples_returned(r) + pg_stat_get_xact_tuples_fetched(r))::int
				from unnest('{fence.protected,fence.protected_prefix,pg_trigger,pg_class}'::regclass[]) r`).Scan(&n))
			return n
		}
		count()
		before := count()
		s.ok(claim)
		defer s.ok("rollback")
		return count() - before
	}
	add(10, 21)
	few := reads("t20/1")
	add(22, 50)
	if many := reads("t20/1"); few == 0 || many > few {
		t.Errorf("a check read %d rows with few tables and %d with many, want the same", few, many)
	}
}
