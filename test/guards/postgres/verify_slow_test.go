//go:build slow

package postgres_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func TestVerifyCommandChecksTheGuardAndTheOwnersPaths(t *testing.T) { runScripts(t, "testdata/slow") }

// The check finds a superuser's changes to the guard of its table, and plausible but broken designs that replace the
// guard.
func TestConformanceFindsABrokenGuard(t *testing.T) {
	t.Parallel()
	// rewrite changes the text of the guard's functions.
	rewrite := func(from, to string, functions ...string) string {
		sql := ""
		for _, f := range functions {
			sql += fmt.Sprintf(`do $do$ declare was text := pg_get_functiondef((select oid from pg_proc where pronamespace = 'fence'::regnamespace and proname = '%s')); begin
				assert strpos(was, $$%s$$) > 0; execute replace(was, $$%[2]s$$, $$%[3]s$$); end $do$; `, f, from, to)
		}
		return sql
	}
	for _, c := range []struct {
		name, sql string
		number    int    // the case that finds it
		path      string // its write path, if that matters
	}{
		{"the trigger is off", "alter table fence_verify.probe disable trigger fence_row", 8, "insert"},
		{"the trigger is an ordinary one", "alter table fence_verify.probe enable trigger fence_row", 8, "session_replication_role = replica"},
		{"report mode", "select fence.protect('fence_verify.probe', 'resource', 'report')", 8, "copy"},
		{"a path around it", "create table fence_verify.other (like fence_verify.probe); drop view fence_verify.view; create view fence_verify.view as select * from fence_verify.other; insert into fence_verify.other values ('verify', 1, '')", 8, "view"},
		{"the resource is another column", "select fence.protect('fence_verify.probe', 'value')", 3, "update"},
		{"a statement that raises no error", rewrite("fence._claim(resource, token, holder, false)", "true", "enter"), 3, "insert"},
		{"a plain SELECT of the mark", rewrite("FOR SHARE", "", "_admit", "_check"), 26, ""},
		{"FOR KEY SHARE", rewrite("FOR SHARE", "FOR KEY SHARE", "_admit", "_check") + rewrite("IF p_queue", "IF false", "_admit"), 26, ""},
		{"no token, no check", rewrite("IF fence._applied(p_rel)", "IF v_token IS NULL", "_check"), 8, "merge"},
		{"holders are not compared", rewrite("IF v_holder <> v_mark.holder", "IF false", "_admit"), 19, ""},
		{"nobody is evicted", rewrite("WHERE o.pid IS NOT NULL", "WHERE false", "_contend") +
			"update fence.protected set evict = true; alter function fence.enter set lock_timeout = '100ms'", 60, ""},
		{"the mark goes with the row", `alter table fence.high_water disable trigger fence_never_lower;
			create function fence_verify.forget() returns trigger language plpgsql as $$ begin delete from fence.high_water where resource = old.resource; return null; end $$;
			create constraint trigger zz after delete on fence_verify.probe deferrable initially deferred for each row execute function fence_verify.forget()`, 16, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d := guarded(t)
			d.exec("alter event trigger fence_ddl disable; alter event trigger fence_drop disable")
			p := d.probe("postgres")
			defer p.Close()
			if _, err := p.Read(t.Context(), "verify"); err != nil { // creates the table
				t.Fatal(err)
			}
			d.exec(c.sql)
			target := few{p, []string{"insert"}}
			if c.path != "" && c.path != "insert" {
				target.paths = append(target.paths, c.path)
			}
			guardtest.WantCaught(t, target, guardtest.NewAuthority(), c.number, c.path)
		})
	}
}

func TestConformanceAtTheStrictestIsolationLevelNamesOwnersAndCascades(t *testing.T) {
	d := guarded(t)
	d.exec("alter database " + d.name + " set default_transaction_isolation = 'serializable'")
	p := d.probe("postgres")
	defer p.Close()
	r := guardtest.WantConformance(t, few{p, p.Paths()[:2]}, guardtest.NewAuthority(), conform.Options{Resource: "verify"})
	for _, want := range []conform.Access{
		{Who: "tabowner", What: "public.parts_1", May: "owns it"},
		{Who: "the foreign key invoices_customer_fkey", What: "public.invoices", May: "cascades changes from public.customers"},
	} {
		if !slices.Contains(r.Access, want) {
			t.Errorf("the check reports the access %v, want it to include %v", r.Access, want)
		}
	}
}

// Unlogged marks are lost in a crash, and only then.
func TestConformanceFindsMarksLostInACrash(t *testing.T) {
	d := guarded(t)
	d.exec("alter event trigger fence_ddl disable; alter event trigger fence_rewrite disable; alter table fence.high_water set unlogged")
	p := d.probe("postgres")
	defer p.Close()
	r, err := conform.Run(t.Context(), few{p, p.Paths()[:1]}, guardtest.NewAuthority(), conform.Options{Resource: "verify", Restart: func(context.Context) error { server.Crash(t); return nil }})
	if r.Holds || !slices.ContainsFunc(r.Failed(), func(x conform.Result) bool { return x.Case == 9 }) {
		t.Errorf("%v, failed: %v", err, r.Failed())
	}
}

// A table's owner who is not a superuser can run the check too.
func TestConformanceByTheOwner(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.exec("grant create on database " + d.name + " to tabowner")
	if _, err := postgres.Install(t.Context(), d.as("tabowner").conn, guards[0]); err != nil {
		t.Fatal(err)
	}
	p := d.probe("tabowner")
	defer p.Close()
	r := guardtest.WantConformance(t, few{p, p.Paths()[:2]}, new(guardtest.Authority), conform.Options{Resource: "verify"})
	if r.Level != fence.LevelWhilePrivileges {
		t.Errorf("the check reports the level %q, want %q", r.Level, fence.LevelWhilePrivileges)
	}
	if slices.Contains(p.Paths(), "session_replication_role = replica") {
		t.Error("a path is listed that this role does not have")
	}
}

// A superuser can disable the guard. Verify reports that, and Install repairs it.
func TestSuperuserTamperingIsReportedAndRepaired(t *testing.T) {
	t.Parallel()
	shared := guarded(t)
	for _, c := range []struct{ name, sql string }{
		{"row trigger", "alter table invoices disable trigger fence_row"},
		{"row trigger, origin", "alter table invoices enable trigger fence_row"},
		{"row trigger dropped", "drop trigger fence_row on invoices"},
		{"other function", "drop trigger fence_row on invoices; create trigger fence_row after insert or update or delete on invoices for each row execute function suppress_redundant_updates_trigger(); alter table invoices enable always trigger fence_row"},
		{"not every event", "drop trigger fence_row on invoices; do $$ begin execute 'create trigger fence_row after insert on invoices for each row execute function ' || (select fn from fence.protected where rel = 'invoices'::regclass) || '()'; end $$; alter table invoices enable always trigger fence_row"},
		{"truncate trigger", "drop trigger fence_truncate on invoices"},
		{"its function emptied", "do $$ begin execute 'create or replace function ' || (select fn from fence.protected where rel = 'invoices'::regclass) || '() returns trigger language plpgsql as ''begin return null; end'''; end $$"},
		{"functions emptied", "create or replace function fence._check(p_resource text, p_rel oid, p_report boolean) returns boolean language sql as 'select true'"},
		{"table renamed", "alter table invoices rename to old"},
		{"partition detached", "alter table parts detach partition parts_1"},
		{"unguarded partition", "alter table parts detach partition parts_1; delete from fence.protected where relname = 'public.parts_1'; drop trigger fence_truncate on parts_1; alter table parts attach partition parts_1 for values in (1)"},
		{"column renamed", "alter table invoices rename id to ident"},
		{"marks can be lowered", "alter table fence.high_water disable trigger fence_never_lower"},
		{"marks are not logged", "alter table fence.high_water set unlogged"},
		{"guard function is off", "do $$ begin execute 'drop function ' || (select fn from fence.protected where rel = 'invoices'::regclass) || '() cascade'; end $$"},
		{"table gone", "drop table invoices cascade"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := &database{t, shared.name, shared.admin}
			d.exec("begin; alter event trigger fence_ddl disable; alter event trigger fence_drop disable; alter event trigger fence_rewrite disable; " + c.sql + "; " +
				"alter event trigger fence_ddl enable always; alter event trigger fence_drop enable always; alter event trigger fence_rewrite enable always; commit")
			d.wantSound(fence.LevelNone)
			// Every DDL command on that table now reports the defect. Other tables are unaffected.
			if !strings.HasPrefix(c.name, "marks") && c.name != "functions emptied" && c.name != "table gone" {
				table := map[string]string{"table renamed": "old", "partition detached": "parts_1", "unguarded partition": "parts_1"}[c.name]
				d.as("postgres").fails("alter table "+cmp.Or(table, "invoices")+" set (fillfactor = 90)", "TF006", "TF005")
			}
			d.as("postgres").ok("create table x (id text); create index on x (id); drop table x")
			switch c.name {
			case "table renamed":
				d.exec("alter event trigger fence_ddl disable; alter table old rename to invoices; alter event trigger fence_ddl enable always")
			case "column renamed":
				d.exec("alter event trigger fence_ddl disable; alter table invoices rename ident to id; alter event trigger fence_ddl enable always")
			case "partition detached":
				d.exec("alter event trigger fence_ddl disable; alter table parts attach partition parts_1 for values in (1); alter event trigger fence_ddl enable always")
			case "marks are not logged":
				d.exec("alter table fence.high_water set logged")
			case "table gone":
				testkit.Must(t, postgres.Uninstall(context.Background(), d.admin, "public.invoices", false))
				d.wantSound(fence.LevelEnforced)
				return
			}
			for _, g := range guards {
				d.install(t, g)
			}
			d.wantSound(fence.LevelEnforced)
			d.app().fails("update invoices set amount = 9", "TF002")
		})
	}
}
