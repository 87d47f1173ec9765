package postgres_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func migration(t *testing.T, o postgres.InstallOptions) string {
	t.Helper()
	o.NoTransaction = true
	sql, err := postgres.Plan(o)
	testkit.Must(t, err)
	return sql
}

func TestMigrationScriptQuotesOptionsAndNeverCommits(t *testing.T) {
	sql := migration(t, shared("invoices", `it's`, `a\b`))
	if found := regexp.MustCompile(`(?m)^(BEGIN ISOLATION|COMMIT|SET client_encoding)`).FindString(sql); found != "" {
		t.Errorf("the script contains %s", found)
	}
	const want = `columns => ARRAY['it''s', E'a\\b'], allow_insert => true, maintainers => ARRAY['tabowner'])`
	if !strings.Contains(sql, want) {
		t.Errorf("the script lacks %s", want)
	}
}

func TestInstallRollsBackWithItsMigration(t *testing.T) {
	t.Parallel()
	steps := "create table early (); " + migration(t, shared("invoices", "amount")) + migration(t, guards[1])
	for _, d := range []*database{unguarded(t), owned(t)} {
		tool := &session{d, d.admin}
		tool.fails("begin; "+steps+"select 1/0", "22012")
		d.want("select concat(to_regnamespace('fence'), to_regclass('early'))", "")

		const settings = "select string_agg(setting, ' ' order by name) from pg_settings where name !~ '[.]'"
		tool.ok("begin; set local lock_timeout = '7min'; set local quote_all_identifiers = on")
		before := d.text(settings)
		tool.ok(steps)
		d.want(settings, before)
		tool.ok("alter table invoices add later int; select fence.maintenance('backfill'); " + set(1) + "commit")
		d.app().fails(set(2), "TF002")

		tool.ok("select fence.unprotect('public.invoices')") // the reverse migration
		d.app().ok(set(2))

		first, rest, _ := strings.Cut(migration(t, guards[0]), "DO $$") // as under autocommit
		tool.ok(first)
		tool.fails("DO $$"+rest, "25P01")
	}
}

func TestWidenedKeyKeepsWorkingInOpenSessions(t *testing.T) {
	t.Parallel()
	d := owned(t)
	d.exec("create table jobs (id smallint, v int); grant all on jobs to app")
	d.install(t, postgres.InstallOptions{Table: "jobs", Resource: "'jobs/' || id"})
	app := d.app()
	const work = `select fence.enter('jobs/%[1]d', 42);
		insert into jobs values (%[1]d); update jobs set v = 1; delete from jobs`
	app.ok(fmt.Sprintf(work, 1))
	d.exec("alter table jobs alter id type integer")
	app.ok(fmt.Sprintf(work, 1<<20))
	d.exec("alter table jobs alter id type bigint")
	app.ok(fmt.Sprintf(work, int64(1)<<40))
	app.fails("insert into jobs values (1)", "TF002")
	d.wantSound(fence.LevelWhilePrivileges)

	d.exec("alter table jobs alter id type numeric(8, 2)") // jobs/1 would become jobs/1.00
	wantText(t, app.fails(fmt.Sprintf(work, 1), "TF002").Hint, "Ask role tabowner to reinstall")
	d.wantSound(fence.LevelNone)
}

func TestHintsFitTheRole(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	owner := d.as("tabowner")
	const rewrite, rename = "alter table invoices alter amount type bigint", "alter table invoices rename to bills"
	wantText(t, owner.fails(rewrite, "TF006").Hint, "^Ask a superuser to .* --maintainer tabowner")
	wantText(t, owner.fails(rename, "TF006").Hint, "^Ask a superuser to .*fence.unprotect")
	wantText(t, d.as("postgres").fails(rename, "TF006").Hint, "^You can .*fence.unprotect")
	wantText(t, owner.fails(enter(42)+enter(41), "TF001").Hint, `"highwater dev", which stays below real clusters`)

	d.install(t, shared("invoices"))
	for _, sql := range []string{set(1), rewrite, "truncate invoices"} {
		advice := owner.fails(sql, "TF002", "TF005", "TF006").Hint
		owner.ok(regexp.MustCompile(`SELECT .*\)`).FindString(advice) + "; " + sql)
	}

	newcomer := "newcomer_" + d.name
	d.exec("create role " + newcomer + " login; grant update on lines to " + newcomer)
	s := d.as(newcomer)
	wantText(t, s.fails("update lines set v = 1", "TF002").Hint, "^Ask a superuser .*"+newcomer+" among its writers")
	_, err := postgres.Status(t.Context(), s.conn)
	wantText(t, hint.Of(err), "pg_monitor")
}

func TestInstallHintsWorkWithoutASuperuser(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec("create domain code as text; alter domain code owner to app")
	owner := d.as("tabowner")
	owner.ok("create table coded (id code, v int); insert into coded values ('A', 0)")
	o := postgres.InstallOptions{Table: "coded", Resource: "'invoices/' || id"}
	remedy := func(state string) string {
		t.Helper()
		_, err := postgres.Install(t.Context(), owner.conn, o)
		wantState(t, "install", err, state)
		d.want("select to_regnamespace('fence')::text", "null")
		_, sql, _ := strings.Cut(hint.Of(err), ": ")
		return sql
	}
	d.exec(remedy("42501")) // the database's owner grants CREATE
	owner.ok(remedy("TF005"))
	o.Resource = "'invoices/' || fence_key"
	if _, err := postgres.Install(t.Context(), owner.conn, o); err != nil {
		t.Fatal(err)
	}
	owner.fails("update coded set v = 1", "TF002")
	owner.ok(enter(42) + "update coded set v = 1")
}

// releasedScripts returns the directory of a release's scripts, which are what its install runs. Each is named after its
// table, and patient guards the table invoices with a long lock timeout.
func releasedScripts(t *testing.T, commit string) string {
	return testbin.Stored(t, "postgres", commit, func(binary, dir string) {
		write := func(name string, g postgres.InstallOptions, flags ...string) {
			args := append([]string{"install", "postgres:///db", "--print", "--table", g.Table, "--resource", g.Resource}, flags...)
			testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(fenceCommand(t, binary, args...)), 0o600))
		}
		write("invoices", guards[0])
		write("parts", guards[2])
		write("patient", guards[0], "--lock-timeout", long.String())
	})
}

// installAs runs some of releasedScripts.
func (d *database) installAs(t *testing.T, commit string, names ...string) {
	dir := releasedScripts(t, commit)
	for _, name := range names {
		script, err := os.ReadFile(filepath.Join(dir, name))
		testkit.Must(t, err)
		d.exec(string(script))
	}
}

func TestStoredGuardOfAReleaseWorksAndUpgradesInPlace(t *testing.T) {
	t.Parallel()
	guardtest.EachDistinctRelease(t, "postgres", func(t *testing.T, commit string) {
		for role := range installers {
			t.Run(role, func(t *testing.T) { upgradeInPlace(t, commit, role) })
		}
	})
}

func upgradeInPlace(t *testing.T, commit, role string) {
	from := map[string]int{"f211aba": 2, "3592315": 3, "05ffddf": 4, "3a977b4": 5, "705c7e0": 6, "be07ee1": 6, "bc50949": 7, "c39e614": 7, "5a944da": 8, "4281ba7": 8, "d2492c0": 8, "1937033": 8, "ddd7e4d": 8, "053a71c": 8, "2cf3f17": 8, "0c550f8": 8, "27f73b5": 8, "b972c22": 9}[commit]
	level := installers[role]
	d := owned(t)
	d.admin = d.as(role).conn
	url, released := target(t, role, d.name), testbin.Oldest(t)
	d.installAs(t, commit, "invoices", "parts")
	app := d.app()
	works := func(version int) {
		t.Helper()
		app.ok(enter(42) + "update invoices set amount = amount + 1 where id = 'A'")
		app.ok(enter(42) + "update parts set v = 1 where id = 'A'")
		app.fails(enter(41), "TF001")
		app.fails("select fence.enter('invoices/new', 29)", "TF001")
		app.fails(set(-1), "TF002")
		app.fails("update parts set v = 2", "TF002")
		if s, err := postgres.Status(t.Context(), d.admin); err != nil || s.Level != level || s.Version != version {
			t.Fatalf("%+v, %v", s, err)
		}
		p := d.probe(role)
		token := fence.Token{Resource: "fence-verify/1", Number: 50}
		if err := errors.Join(p.Write(t.Context(), "insert", token.Resource, "x", token), p.Close()); err != nil {
			t.Error(err)
		}
	}
	if _, err := postgres.Raise(t.Context(), d.admin, "", 30); err != nil {
		t.Fatal(err)
	}
	works(from)
	high, err := postgres.Above(t.Context(), d.admin, 41)
	if err != nil || len(high) != 1 {
		t.Fatal(high, err)
	}
	if from < 4 {
		_, err = postgres.Reset(t.Context(), d.admin, fence.Reset{Marks: high, To: 41})
		wantText(t, hint.Of(err), "fence install")
	}
	if from < 6 {
		contract.WantTooOldToPrune(t, d.contract(role))
	}
	const marks = "select json_agg(h order by resource)::text from fence.high_water h"
	before := d.text(marks)

	r := d.install(t, shared("invoices", "amount"))
	if finds(r, fence.Note, "public.parts", "another version") != (from == 2) { // later triggers are current
		t.Errorf("findings %v", r.Findings)
	}
	d.want(marks, before)
	works(10)
	app.ok("update invoices set note = 'x'; insert into invoices values ('N')")
	wantText(t, fenceCommand(t, released, "floor", url), "^42\n")
	wantText(t, fenceCommand(t, released, "raise", url, "--resource=invoices/B", "--to=43"), "raised 1 mark")
	stalled := d.stall(enter(42) + "update parts set v = 2 where id = 'A'")
	if from < 4 {
		d.wantEvictionLeftOff(url, r)
		app.fails(enter(43), "55P03")
		stalled.ok("commit")
		wantText(t, fenceCommand(t, testbin.Current(t), "install", url, "--evict", "--table=invoices",
			"--resource='invoices/' || id"), "is guarded")
		d.install(t, shared("invoices", "amount")) // it stays on
		stalled = d.stall(enter(42))
	}
	if s := d.status(); !s.Evict || finds(s.Inspection, fence.Note, "guard", "--evict") {
		t.Errorf("eviction is off: %+v", s)
	}
	app.ok(enter(43)) // what released clients send
	stalled.wantEnded("42")
	d.as("tabowner").ok("create table parts_9 partition of parts for values in (9)")
	if r := d.install(t, guards[2]); r.Level != level || finds(r, fence.Note, "public.parts", "another version") {
		t.Errorf("findings %v", r.Findings)
	}
	contract.PruneAfterRelease(t, d.contract(role), released)
}

// wantEvictionLeftOff checks that an upgrade and the commands after it say that eviction is off, and leave it so.
func (d *database) wantEvictionLeftOff(url string, upgrade postgres.Inspection) {
	d.t.Helper()
	if !finds(upgrade, fence.Note, "guard", "--evict") {
		d.t.Errorf("findings %v", upgrade.Findings)
	}
	binary := testbin.Current(d.t)
	wantText(d.t, fenceCommand(d.t, binary, "install", url, "--table=lines", "--resource=invoice", "--lock-timeout=3s"),
		"eviction is off.*--evict")
	wantText(d.t, fenceCommand(d.t, binary, "status", url), "eviction: off", "eviction is off.*--evict")
}

func TestCommentedOutCodeIsAChange(t *testing.T) {
	t.Parallel()
	d := owned(t)
	d.exec(strings.Replace(migration(t, guards[0]), "IF v_late THEN", "-- IF v_late THEN", 1))
	if r := d.wantSound(fence.LevelNone); !finds(r, fence.Broken, "fence._admit", "was changed") {
		t.Errorf("findings %v", r.Findings)
	}
}
