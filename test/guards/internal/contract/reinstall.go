package contract

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

// installOption is a flag of fence install with a value other than its default, and the flag that restores the default.
type installOption struct{ set, undo string }

func (g *guard) installOptions() []installOption {
	all := []installOption{
		{"--mode report", "--mode enforce"},
		{"--columns amount", "--all-columns"},
		{"--allow-insert", "--no-allow-insert"},
		{"--operations insert,update", "--operations insert,update,delete"},
		{"--maintainer " + g.Account, "--no-maintainer"},
	}
	if !g.Embedded {
		all = append(all, installOption{"--lock-timeout 7s", "--lock-timeout 3s"}, installOption{"--no-evict", "--evict"})
	}
	return all
}

func installFlags(table string, flags ...string) []string {
	resource := map[string]string{"invoices": invoices.Resource, "items": items.Resource}[table]
	return append([]string{"install", "--table", table, "--resource", resource}, strings.Fields(strings.Join(flags, " "))...)
}

func (g *guard) wantUnchanged(out string, kept ...string) {
	g.t.Helper()
	if strings.Contains(out, "changed:") {
		g.t.Errorf("fence install without options printed a change:\n%s", out)
	}
	for _, flag := range kept {
		guardtest.WantText(g.t, strings.ReplaceAll(out, "'", ""), "kept: .*"+regexp.QuoteMeta(flag))
	}
}

func installingAgainKeepsTheOptions(g *guard) {
	g.createTables()
	var set []string
	for _, option := range g.installOptions() {
		set = append(set, option.set)
	}
	g.command(installFlags("invoices", set...)...)
	before := g.command("status", "--json")
	out, code := g.attempt(testbin.Current(g.t), installFlags("invoices")...)
	if code != exitFailure {
		g.t.Errorf("fence install left the table in report mode and exited with %d, want %d", code, exitFailure)
	}
	guardtest.WantText(g.t, out, "(?s)still in report mode.*--mode enforce")
	g.wantUnchanged(out, set...)
	g.wantUnchanged(g.command(installFlags("invoices", "--mode report")...), set[1:]...)
	if after := g.command("status", "--json"); after != before {
		g.t.Errorf("installing again changed the status from\n%s\nto\n%s", before, after)
	}
	g.commandFails(exitUsage, `(?s)requires update.*keeps .*--columns amount \(unless you give --all-columns\)`,
		installFlags("invoices", "--operations insert")...)

	g.wantUnchanged(g.command(installFlags("items")...))
	g.wantUnchanged(g.command(g.cooperativeFlags()...))
	for i, option := range g.installOptions() {
		out := g.command(installFlags("invoices", option.undo)...)
		change := regexp.MustCompile("changed: from " + regexp.QuoteMeta(option.set+" to "+option.undo) + "\n")
		out = strings.ReplaceAll(out, "'", "")
		guardtest.WantText(g.t, out, change.String())
		g.wantUnchanged(change.ReplaceAllString(out, ""), set[i+1:]...)
	}
	g.fails(g.invoice().set(1), noToken)

	if !g.Embedded {
		g.command(append(g.cooperativeFlags(), "--no-evict", "--lock-timeout", "7s")...)
		g.wantUnchanged(g.command(g.cooperativeFlags()...), "--no-evict", "--lock-timeout 7s")
		guardtest.WantText(g.t, g.command("status", "--json"), `"evict": ?false`)
		g.command(append(g.cooperativeFlags(), "--evict")...)
		guardtest.WantText(g.t, g.command("status", "--json"), `"evict": ?true`)
	}
}

func scriptRefusesToResetAnOption(g *guard) {
	g.createTables()
	script := func(flags ...string) error {
		if !g.Embedded {
			flags = append(slices.Clone(flags), "--writer", g.Account)
		}
		return g.Client(g.command(installFlags("invoices", append(flags, "--print")...)...))
	}
	options := g.installOptions()
	for _, option := range testkit.Sample(g.t, testkit.ByTier(g.t, 2, 2, len(options)), options) {
		g.must("the script with "+option.set, script(option.set))
		before := g.command("status", "--json")
		name, _, _ := strings.Cut(option.set, " ")
		guardtest.WantText(g.t, fmt.Sprint(script()), "would reset "+name+".*"+option.undo)
		if after := g.command("status", "--json"); after != before {
			g.t.Errorf("a refused script changed the status from\n%s\nto\n%s", before, after)
		}
		g.must("the script with "+option.undo, script(option.undo))
	}
	g.must("the script without options", script())
}
