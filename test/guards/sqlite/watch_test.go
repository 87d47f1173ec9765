package sqlite_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// rebuild is what Django does to add a column with a default.
const rebuild = `create table new__invoices (id text primary key, amount int, customer text, number int, paid int not null);
	insert into new__invoices select *, 0 from invoices; drop table invoices; alter table new__invoices rename to invoices`

const lostTriggers = "TF005 fence refused: a guarded table has lost its triggers"

func TestLostGuards(t *testing.T) {
	t.Parallel()
	open := func(t *testing.T) contract.Database { return empty(t, "wal").contract() }
	contract.RunLostGuards(t, open)
	contract.RunUpgradeToTheCheck(t, open, "DELETE FROM fence_expected")
}

func TestCheckForLostTriggersIgnoresOtherPrefixes(t *testing.T) {
	t.Parallel()
	testkit.Requires(t, "sqlite3")
	d := guarded(t, "wal")
	steps := func(resource string) (n int) {
		claim := "insert into fence_claim (resource, token) values ('" + resource + "', 41);\n"
		out, err := cli(t, d.file, "pragma foreign_keys = on; begin; "+claim+".stats vmstep\n"+claim)
		testkit.Must(t, err)
		_, err = fmt.Sscanf(out, "VM-steps: %d", &n)
		testkit.Must(t, err)
		return n
	}
	add := func(from, to int) {
		for i := from; i < to; i++ {
			table := fmt.Sprint("t", i)
			d.ok("create table " + table + " (id); " + migration(t, sqlite.InstallOptions{Table: table, Resource: "'" + table + "/' || id"}))
		}
	}
	add(10, 11)
	own, unknown := steps("t10/1"), steps("unknown")
	add(11, 40)
	if a, b := steps("t39/1"), steps("unknown"); a > own || b > unknown {
		t.Errorf("with more tables, claims took %d and %d steps, want %d and %d", a, b, own, unknown)
	}
}

func TestRebuiltTableFailsClaimsUntilItIsReinstalled(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, d *database, run func(string) error) {
		testkit.Must(t, run(set("41")))
		d.ok("vacuum") // moves the triggers' rows
		testkit.Must(t, run(set("41")))
		testkit.Must(t, run(rebuild))
		d.install(guards[1]) // another table's installation does not hide it
		d.unchanged(func() { wantText(t, "a claim", run(set("41")), lostTriggers) })
		d.broken("invoices", `run highwater fence install TARGET --table invoices --resource "'invoices/' || id"`)
		d.ok(begin + migration(t, guards[0]) + "commit")
		testkit.Must(t, run(set("41")))
		d.sound()
	})
}

func TestAnotherObjectInTheRowOfALostTriggerHidesNothing(t *testing.T) {
	t.Parallel()
	d := guarded(t, "wal")
	d.install(guards[0]) // its triggers are now the last rows of the schema
	d.ok(set("41"))
	d.ok("drop table invoices; create table invoices (id text primary key, amount int)")
	for i := range 10 {
		d.ok(fmt.Sprintf("create trigger own%d after update on invoices begin select 1; end", i))
	}
	if got := d.text("select s.tbl_name from fence_expected join sqlite_master s on s.rowid = at where object = 'fence_invoices_delete'"); got != "invoices" {
		t.Fatalf("the remembered row belongs to %q, want it reused for invoices", got)
	}
	d.fails(set("41"), lostTriggers)
}

func TestClaimsIgnoreATableThatNeedsNoTriggers(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*database){
		"dropped in report mode": func(d *database) {
			d.install(sqlite.InstallOptions{Table: "invoices", Resource: guards[0].Resource, Mode: fence.Report})
			d.ok("drop table invoices")
		},
		"renamed": func(d *database) { d.ok("alter table invoices rename to bills") },
		"uninstalled": func(d *database) {
			testkit.Must(d.t, sqlite.Uninstall(d.t.Context(), d.db, "invoices", false))
		},
		"rebuilt in report mode": func(d *database) {
			d.install(sqlite.InstallOptions{Table: "invoices", Resource: "id", Mode: fence.Report})
			d.ok(rebuild)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := guarded(t, "wal")
			d.ok(set("41"))
			change(d)
			d.ok(begin + claim("42", "A") + "update lines set v = 1" + end)
			d.wantMark("invoices/A", "42")
		})
	}
}

func TestCommandsOfAReleaseAcceptTheCheckForLostTriggers(t *testing.T) {
	t.Parallel()
	testbin.EachSupported(t, func(t *testing.T, program string) {
		d := guarded(t, "wal")
		released := func(args ...string) { t.Helper(); guardtest.Fence(t, program, nil, append(args, "sqlite:"+d.file)...) }
		d.ok(set("41"))
		released("verify", "--static")
		released("uninstall", "--table", "invoices")
		d.ok(set("42"))
		released("install", "--table", "invoices", "--resource", guards[0].Resource)
		d.ok(set("43"))
		if r := d.verify(); r.Level == fence.LevelNone {
			t.Errorf("got %+v, want an intact guard", r)
		}
		d.install(guards[1])
		d.ok(rebuild)
		d.fails(set("43"), lostTriggers)
	})
}

func hasWarning(r sqlite.Inspection, text string) bool {
	return slices.ContainsFunc(r.Findings, func(f fence.Finding) bool {
		return f.Kind == fence.KindWarning && strings.Contains(f.Text, text)
	})
}

func TestInstallNamesThePragmasThatWritersMustSet(t *testing.T) {
	t.Parallel()
	d := unguarded(t, "wal")
	if r := d.install(guards[0]); !hasWarning(r, "PRAGMA foreign_keys = ON") || hasWarning(r, "recursive_triggers") {
		t.Errorf("with a cascading key, the findings are %v, want only foreign_keys named", r.Findings)
	}
	d.ok("create trigger stamp after update on plain begin select 1; end")
	if r := d.install(guards[0]); !hasWarning(r, "PRAGMA recursive_triggers = ON") {
		t.Errorf("with a trigger, the findings are %v, want recursive_triggers named", r.Findings)
	}
}
