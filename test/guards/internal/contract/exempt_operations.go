package contract

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// jobs returns the options that guard the table jobs, all of whose rows are under one lease.
func jobs(operations string, columns ...string) fence.TableOptions {
	return fence.TableOptions{
		Table: "jobs", Resource: "'invoices/jobs'", Operations: strings.Split(operations, ","), Columns: columns,
	}
}

func onlyListedOperationsNeedAToken(g *guard) {
	testkit.SkipIfShort(g.t, "runs the command line")
	g.createTables()
	g.admin("CREATE TABLE jobs (id INT PRIMARY KEY, state INT, note INT); INSERT INTO jobs VALUES (1, 0, 0)")
	g.each(testkit.Cases(g.t, scenarios{
		"each list replaces the last":      eachListOfOperations,
		"the command line checks the list": operationsFlag,
		"cascades need a token":            cascadesNeedAToken,
		"verify tries each list":           operationsPassTheConformanceCheck,
		"releases do not weaken them":      releasesKeepOperations,
	}, "each list replaces the last", "the command line checks the list"))
}

// wantNeeds checks whether a write needs a token, and that the write succeeds with a token. It rolls the write back.
func (g *guard) wantNeeds(write string, needs bool) {
	g.t.Helper()
	begin, rest := g.Isolation[0].Begin, write+"; ROLLBACK"
	g.ok(begin + invoice{g, "jobs"}.claim(42) + rest)
	if needs {
		g.fails(begin+rest, noToken)
	} else {
		g.ok(begin + rest)
	}
}

func (g *guard) wantOperations(o fence.TableOptions) {
	g.t.Helper()
	effects := map[string][]string{
		"INSERT INTO jobs VALUES (2, 0, 0)": {"insert"}, "UPDATE jobs SET state = 1": {"update"}, "DELETE FROM jobs": {"delete"},
	}
	maps.Copy(effects, g.Effects)
	for write, operations := range effects {
		g.wantNeeds(write, slices.ContainsFunc(operations, func(name string) bool { return slices.Contains(o.Operations, name) }))
	}
	g.wantNeeds("UPDATE jobs SET note = 1", slices.Contains(o.Operations, "update") && o.Columns == nil)
}

func eachListOfOperations(g *guard) {
	for i, o := range testkit.First(g.t, 4, []fence.TableOptions{
		jobs("insert,update,delete"), jobs("update,delete"), jobs("update", "state"), jobs("insert"), jobs("update"),
		jobs("delete"), jobs("insert,update"), jobs("update,delete", "state"), jobs("insert,delete"),
		jobs("insert,update,delete"),
	}) {
		g.run(fmt.Sprint(o.Operations, o.Columns), func(g *guard) {
			if i%2 == 0 {
				g.install(o)
			} else {
				script, err := g.Plan(o)
				g.must("Plan", err)
				g.must("the printed script", g.Client(script))
			}
			g.ok(g.tx(invoice{g, "jobs"}.claim(42)))
			g.wantOperations(o)
			s := g.status()
			named := strings.Contains(fmt.Sprint(s.Findings), "only to "+strings.Join(o.Operations, " or ")+" rows")
			if s.Level == fence.LevelNone || named == (len(o.Operations) == 3) {
				g.t.Errorf("Status = %+v, want an intact guard with a note about any exempt operation", s)
			}
		})
	}
}

func operationsFlag(g *guard) {
	install := []string{"install", "--table=jobs", "--resource='invoices/jobs'"}
	for _, list := range []string{" DELETE , Update", "update delete", "update,delete,update,"} {
		guardtest.WantText(g.t, g.command(append(install, "--json", "--operations", list)...), `"operations":\["update","delete"\]`)
	}
	for flags, want := range map[string]string{
		"--operations=":                       "--operations.*insert, update and delete",
		"--operations=,":                      "--operations.*insert, update and delete",
		"--operations=update,truncate":        `--operations.*not "truncate"`,
		"--operations=delete --columns=state": "--columns.*requires update",
		"--operations=update --allow-insert":  "--allow-insert.*requires insert",
	} {
		g.commandFails(exitUsage, want, append(install, strings.Fields(flags)...)...)
	}
	g.command(append(install, "--operations=delete", "--mode=report")...)
	g.ok("INSERT INTO jobs VALUES (2, 0, 0); UPDATE jobs SET note = 2 WHERE id = 2; DELETE FROM jobs WHERE id = 2")
	g.wantCounted(1)
}

// A cascade needs a token like any other write. If a database's cascades fire no triggers, the installation must be
// refused instead.
func cascadesNeedAToken(g *guard) {
	g.admin("CREATE TABLE parents (id INT PRIMARY KEY); INSERT INTO parents VALUES (1)")
	for _, c := range []struct{ action, write, effect string }{
		{"ON DELETE CASCADE", "DELETE FROM parents", "delete"},
		{"ON DELETE SET NULL", "DELETE FROM parents", "update"},
		{"ON UPDATE CASCADE", "UPDATE parents SET id = 2", "update"},
	} {
		g.admin("CREATE TABLE children (id INT, FOREIGN KEY (id) REFERENCES parents (id) " + c.action +
			"); INSERT INTO children VALUES (1)")
		for _, operation := range []string{"update", "delete"} {
			o := jobs(operation)
			o.Table = "children"
			if g.SilentCascades && operation == c.effect {
				_, err := g.Install(o)
				guardtest.WantText(g.t, fmt.Sprint(err), "foreign key")
				script, err := g.Plan(o)
				g.must("Plan", err)
				if g.Client(script) == nil {
					g.t.Errorf("the script for %s accepted %s, want a refusal", operation, c.action)
				}
				continue
			}
			if s := g.install(o); s.Level == fence.LevelNone {
				g.t.Errorf("Install for %s with %s returned %+v, want an intact guard", operation, c.action, s)
			}
			g.wantNeeds(c.write, operation == c.effect)
		}
		g.must("Uninstall", g.Uninstall("children", false))
		g.admin("DROP TABLE children")
	}
}

func operationsPassTheConformanceCheck(g *guard) {
	other := jobs("insert")
	other.Table = "plain"
	g.install(other)
	g.install(jobs("update,delete"))
	p := g.Probe(1)
	r := guardtest.WantConformance(g.t, p, guardtest.NewAuthority(), conform.Options{Resource: conform.ProbeResource}, 62)
	guardtest.WantText(g.t, fmt.Sprint(r.Results),
		"update,delete: insert without a token accepted", " insert: insert without a token rejected")
	g.must("Close", p.Close())
	g.want(g.ProbeObjects, 0)
}

// A released binary may refuse a command or carry it out, but the listed operations must still need a token.
func releasesKeepOperations(g *guard) {
	for _, commit := range testbin.Supported {
		released, o := testbin.ReleasedAt(g.t, commit), jobs("update,delete")
		g.install(o)
		g.attempt(released, "install", "--table=items", "--resource=invoice")
		g.attempt(released, "uninstall", "--table=items")
		g.wantOperations(o)
		g.attempt(released, "install", "--table=jobs", "--resource", o.Resource)
		g.wantNeeds("UPDATE jobs SET state = 1", true)
		g.wantNeeds("DELETE FROM jobs", true)
	}
}
