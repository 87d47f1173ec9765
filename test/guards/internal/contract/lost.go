package contract

import (
	"database/sql"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// RunLostGuards runs the part of the contract about migrations that remove a guard. The administrator must be able to
// drop a guarded table.
func RunLostGuards(t *testing.T, open Open) {
	// The scenarios share a database. The guard remembers a passed check for lost triggers, so each scenario has its
	// own prefixes, and never meets a pass that another scenario has left.
	all := scenarios{
		"RebuiltTableStopsOnlyItsOwnJobs":         rebuiltTableStopsOnlyItsOwnJobs,
		"RenamedAndRebuiltTableIsNoticed":         renamedAndRebuiltTableIsNoticed,
		"DroppedTableNeedsAnUninstall":            droppedTableNeedsAnUninstall,
		"CopyRenamedIntoPlaceIsNoticed":           copyRenamedIntoPlaceIsNoticed,
		"ScriptGuardsACopyWhileTheOriginalExists": scriptGuardsACopyWhileTheOriginalExists,
		"PrintedUninstallNoticesARename":          printedUninstallNoticesARename,
		"ReportModeOutlastsTheTriggers":           reportModeOutlastsTheTriggers,
		"OnlyTheUpdateTriggersAreLost":            onlyTheUpdateTriggersAreLost,
		"ResourceBelongsToItsLongestPrefix":       resourceBelongsToItsLongestPrefix,
		"ExemptOperationsNeedNoTriggers":          exemptOperationsNeedNoTriggers,
		"PrintedUninstallIsRepeatable":            printedUninstallIsRepeatable,
		"LeaderThatKeepsItsTokenNoticesTheLoss":   leaderThatKeepsItsTokenNoticesTheLoss,
	}
	run(t, open, "Migrations", func(g *guard) { g.each(all) })
	run(t, open, "TableWithoutAPrefixStopsEveryJob", tableWithoutAPrefixStopsEveryJob)
}

// RunUpgradeToTheCheck tests the installation that adds the check for lost triggers, for a guard whose check has no
// version. forget is the SQL that empties the check's lists, as they were before the check existed.
func RunUpgradeToTheCheck(t *testing.T, open Open, forget string) {
	run(t, open, "RefusesATableThatWasDroppedEarlier", func(g *guard) { upgradeRefusesATableThatWasDroppedEarlier(g, forget) })
}

// watched is a table whose resources begin with a prefix.
type watched struct {
	g            *guard
	name, prefix string
}

const watchedColumns = " (id VARCHAR(20) PRIMARY KEY, n INT)"

// table creates a table without a guard.
func (g *guard) table(name, prefix string) watched {
	g.t.Helper()
	g.admin("CREATE TABLE " + name + watchedColumns)
	return watched{g, name, prefix}
}

func (w watched) options() fence.TableOptions {
	if w.prefix == "" {
		return fence.TableOptions{Table: w.name, Resource: "id"}
	}
	return fence.TableOptions{Table: w.name, Resource: "'" + w.prefix + "' || id"}
}

func (w watched) installFlags(more ...string) []string {
	return append([]string{"install", "--table", w.name, "--resource", w.options().Resource}, more...)
}

// script returns the SQL that fence install --print gives for the table.
func (w watched) script() string {
	flags := w.installFlags("--print")
	if !w.g.Embedded {
		flags = append(flags, "--writer", w.g.Account, "--lock-timeout", "3s", "--evict")
	}
	return w.g.command(flags...)
}

// guard installs the table's guard until the test ends.
func (w watched) guard() watched {
	w.g.t.Helper()
	w.g.install(w.options())
	w.g.t.Cleanup(func() { _ = w.g.Uninstall(w.name, false) }) // the test may have uninstalled the guard
	return w
}

// rebuild replaces the table with a copy, as a migration tool does for a change that the database cannot make in place.
func (w watched) rebuild() {
	w.g.t.Helper()
	w.g.admin(fmt.Sprintf("CREATE TABLE copy%s; DROP TABLE %s; ALTER TABLE copy RENAME TO %[2]s", watchedColumns, w.name))
}

// present commits a transaction with a token and no write, through the Go helper.
func (g *guard) present(resource string) error {
	ctx := fence.WithToken(g.t.Context(), fence.Token{Resource: resource, Number: 41, Holder: "worker"})
	return g.InTx(ctx, nil, func(*sql.Tx) error { return nil })
}

func (g *guard) admits(resources ...string) {
	g.t.Helper()
	for _, resource := range resources {
		g.must("a token of "+resource, g.present(resource))
	}
}

// The commands that a refusal names.
const (
	reinstall = "highwater fence install"
	uninstall = "highwater fence uninstall"
)

func (g *guard) refuses(resource, command string) {
	g.t.Helper()
	for range 2 { // a refusal is never remembered as a pass
		if err := fmt.Sprint(g.present(resource)); !strings.Contains(err, "TF005") || !strings.Contains(err, "run "+command) {
			g.t.Errorf("a token of %s: %s, want TF005 and %s", resource, err, command)
		}
	}
	g.want("SELECT COUNT(*) FROM "+g.Schema+"high_water WHERE resource = "+g.quote(resource), 0)
}

// statusShows checks that fence status exits with 1 and suggests a command for the table. Except on SQLite, the command
// has the table's qualified name.
func (w watched) statusShows(command, flags string) {
	w.g.t.Helper()
	w.g.commandFails(exitFailure, command+` \S+ --table (\w+\.)?`+w.name+regexp.QuoteMeta(flags)+"\n", "status")
}

func (w watched) repairFlags() string { return ` --resource "` + w.options().Resource + `"` }

func rebuiltTableStopsOnlyItsOwnJobs(g *guard) {
	lost := g.table("rebuilt", "rebuilt/").guard()
	lost.rebuild()
	g.table("bystander", "bystander/").guard() // another table's installation hides nothing
	g.admits("bystander/1", "unrelated", "rebuilt")
	g.refuses("rebuilt/1", reinstall)
	lost.statusShows(reinstall, lost.repairFlags())
	_, err := g.Raise("rebuilt/2", 7)
	g.must("Raise", err)

	g.must("the script", g.Client(lost.script()))
	g.admits("rebuilt/1")
	g.command("status")
}

func renamedAndRebuiltTableIsNoticed(g *guard) {
	old, renamed := g.table("model", "model/").guard(), watched{g, "remodel", "model/"}
	g.admin("ALTER TABLE model RENAME TO remodel")
	renamed.rebuild()
	g.refuses("model/1", uninstall)
	renamed.guard()
	g.refuses("model/1", uninstall)
	old.statusShows(uninstall, "")

	g.command("uninstall", "--table", old.name)
	g.admits("model/1")
	g.command("status")

	g.table("moved", "moved/").guard()
	g.admin("ALTER TABLE moved RENAME TO arrived")
	watched{g, "arrived", "moved/"}.guard()
	g.admits("moved/1") // the renamed table has kept its triggers
}

func droppedTableNeedsAnUninstall(g *guard) {
	g.table("orders", "orders/").guard()
	lines := g.table("order_lines", "orders/").guard()
	g.admin("DROP TABLE order_lines")
	g.refuses("orders/1", uninstall)
	lines.statusShows(uninstall, "")

	g.must("the script", g.Client(g.command("uninstall", "--table", lines.name, "--print")))
	g.admits("orders/1")
	g.command("status")
}

func copyRenamedIntoPlaceIsNoticed(g *guard) {
	swapped := g.table("swapped", "swapped/").guard()
	g.admin("CREATE TABLE copy" + watchedColumns + "; ALTER TABLE swapped RENAME TO retired; ALTER TABLE copy RENAME TO swapped")
	g.refuses("swapped/1", reinstall)
	swapped.statusShows(reinstall, swapped.repairFlags())

	guardtest.WantText(g.t, g.command(swapped.installFlags()...), `retired +warning: it is no longer guarded`)
	swapped.wantOnlyItGuarded("retired")
}

func scriptGuardsACopyWhileTheOriginalExists(g *guard) {
	swapped := g.table("switched", "switched/").guard()
	g.admin("CREATE TABLE copy" + watchedColumns + "; ALTER TABLE switched RENAME TO original; ALTER TABLE copy RENAME TO switched")
	if !g.FollowsRenames && !g.Embedded {
		guardtest.WantText(g.t, fmt.Sprint(g.Client(swapped.script())), "first run "+uninstall+` --table \w+\.switched`)
		g.must("the uninstallation", g.Client(g.command("uninstall", "--table", swapped.name, "--print")))
	}
	g.must("the script", g.Client(swapped.script()))
	swapped.wantOnlyItGuarded("original")
}

// wantOnlyItGuarded checks that w has taken over the guard of the table that it has replaced, and drops the replaced
// table.
func (w watched) wantOnlyItGuarded(replaced string) {
	g := w.g
	g.t.Helper()
	g.ok("INSERT INTO " + replaced + " VALUES ('1', 0)")
	g.admin("DROP TABLE " + replaced)
	g.admits(w.prefix + "1")
	g.wantRefusal("a write", g.try(g.Writer, "INSERT INTO "+w.name+" VALUES ('1', 0)"), noToken)
	g.command("status")
}

func printedUninstallNoticesARename(g *guard) {
	// Keep another table guarded. If no prefix remained, the last passed check would cover every scenario's resources.
	g.table("formal", "formal/").guard()
	g.table("former", "former/").guard()
	g.admin("ALTER TABLE former RENAME TO latter")
	script := func(name string) error { return g.Client(g.command("uninstall", "--table", name, "--print")) }
	if !g.FollowsRenames {
		guardtest.WantText(g.t, fmt.Sprint(script("latter")), "renamed.*earlier name")
		g.must("the script for the earlier name", script("former"))
	}
	g.must("the script", script("latter"))
	g.ok("INSERT INTO latter VALUES ('1', 0)")
	g.admin("DROP TABLE latter")
	g.admits("former/1")
}

func reportModeOutlastsTheTriggers(g *guard) {
	counted := g.table("counted", "counted/")
	g.command(counted.installFlags("--mode", "report")...)
	defer g.Uninstall(counted.name, false)
	g.command("status")
	counted.rebuild()
	g.admits("counted/1")
	counted.statusShows(reinstall, counted.repairFlags()+" --mode report")

	guardtest.WantText(g.t, fmt.Sprint(g.Client(counted.script())), "would reset --mode")
	g.commandFails(exitFailure, "still in report mode", counted.installFlags()...)
	g.ok("INSERT INTO counted VALUES ('1', 0)")
	g.command("status")
}

func onlyTheUpdateTriggersAreLost(g *guard) {
	partial := g.table("halved", "halved/").guard()
	g.admin(fmt.Sprintf(g.LoseUpdateTrigger, partial.name))
	g.refuses("halved/1", reinstall)
	partial.statusShows(reinstall, partial.repairFlags())
}

func resourceBelongsToItsLongestPrefix(g *guard) {
	g.table("tenants", "tenant/").guard().rebuild()
	g.table("tenant_one", "tenant/1/").guard()
	g.table("tenant_ones_logs", "tenant/1/löge/").guard().rebuild()
	// None of these passed checks may be remembered for a name that must be refused.
	g.admits("ten", "tenant", "tenant/1/a", "tenant/1/l", "tenant/1/löge", "tenant/1/lüge/1", "tenant/1/z")
	for _, resource := range []string{"tenant/0", "tenant/1", "tenant/2/a", "tenant/1/löge/1"} {
		g.refuses(resource, reinstall)
	}
}

func exemptOperationsNeedNoTriggers(g *guard) {
	queue := g.table("queued", "queued/").guard()
	g.command(queue.installFlags("--operations", "delete")...)
	g.admits("queued/1")
}

func printedUninstallIsRepeatable(g *guard) {
	g.table("remaining", "remaining/").guard()
	g.table("released", "released/").guard()
	g.command(g.cooperativeFlags()...)
	marks := g.status().Marks
	for range 2 {
		g.must("the script", g.Client(g.command("uninstall", "--table", "released", "--cooperative", "--print")))
	}
	g.ok("INSERT INTO released VALUES ('1', 0)")
	if s := g.status(); s.Cooperative || len(s.Tables) != 1 || s.Marks != marks || s.Level == fence.LevelNone {
		g.t.Errorf("Status returned %+v, want one intact table and %d marks", s, marks)
	}
	g.admin("DROP TABLE released")
	g.admits("released/1")
	g.commandFails(exitUsage, "--drop-marks.*--print", "uninstall", "--drop-marks", "--print")
	g.commandFails(exitUsage, "--table.*required", "uninstall", "--print")
	g.commandFails(exitUsage, "requires --print", "uninstall", "--table", "remaining", "--no-transaction")
}

func leaderThatKeepsItsTokenNoticesTheLoss(g *guard) {
	led := g.table("led", "leader/").guard()
	g.admits("leader/1")
	led.rebuild()
	var err error
	testkit.Until(g.t, "the leader's transaction to fail", func() bool { err = g.present("leader/1"); return err != nil })
	guardtest.WantText(g.t, err.Error(), reinstall)
}

func tableWithoutAPrefixStopsEveryJob(g *guard) {
	g.table("named", "named/").guard()
	g.table("anonymous", "").guard().rebuild()
	g.refuses("named/1", reinstall)
	g.refuses("other", reinstall)
}

func upgradeRefusesATableThatWasDroppedEarlier(g *guard, forget string) {
	kept, dropped, other := g.table("kept", "kept/"), g.table("dropped", "kept/"), g.table("other", "other/")
	for _, w := range []watched{kept, dropped, other} {
		g.install(w.options())
	}
	g.admin(forget)
	g.admin("DROP TABLE dropped")
	g.commandFails(exitFailure, uninstall+` \S+ --table (\w+\.)?dropped`, kept.installFlags()...)
	guardtest.WantText(g.t, fmt.Sprint(g.Client(kept.script())), uninstall)
	g.ok(g.tx(fmt.Sprintf(g.Claim, "'kept/1'", 41, "'worker'") + "INSERT INTO kept VALUES ('1', 0); "))

	g.command("uninstall", "--table", dropped.name)
	g.command(kept.installFlags()...)
	g.command("status")
	g.admin("DROP TABLE other") // the upgrade covers the tables that were not reinstalled
	g.admits("kept/1")
	g.refuses("other/1", uninstall)
}
