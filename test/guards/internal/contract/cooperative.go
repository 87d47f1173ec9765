package contract

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

const notChecked = "a write without a token is not checked"

// cooperativeGuardChecksOnlyTokens runs scenarios that share a server. Each scenario begins with a new cooperative
// guard, which is dropped afterwards.
func cooperativeGuardChecksOnlyTokens(g *guard) {
	testkit.SkipIfShort(g.t, "runs the command line")
	g.createTables()
	for _, flag := range []string{
		"--table=invoices", "--resource=id", "--mode=report", "--mode=enforce", "--columns=amount", "--allow-insert",
		"--maintainer=ops", "--operations=delete",
	} {
		name, _, _ := strings.Cut(flag, "=")
		g.commandFails(exitUsage, name+".*cannot be combined with --cooperative", "install", "--cooperative", flag)
	}
	if !g.Embedded {
		guardtest.WantText(g.t, g.command("install", "--cooperative"), "with --writer", g.Account+" can write.*cannot present")
		a := g.invoice()
		g.admin(g.tx(a.claim(1)))
		if g.try(g.Writer, g.tx(a.claim(1))) == nil {
			g.t.Error("a role that was not named presented a token, want an error")
		}
		g.command("uninstall", "--cooperative", "--drop-marks")
	}
	all := scenarios{
		"other writers and migrations run as before": othersRunAsBefore,
		"guarded tables come and go":                 tablesComeAndGo,
		"uninstalling keeps the marks":               uninstallingCooperative,
		"the printed script installs it":             cooperativeScript,
		"verify finds a forgotten path":              verifyFindsAForgottenPath,
		"marks are raised, pruned and lost":          cooperativeMarks,
		"verify blames only a broken level":          verifyOfABrokenCooperative,
		"a trace counts committed writes":            traceCountsCommittedWrites,
		"the manual's script is safe":                manualScriptStopsAtAStaleToken,
		"releases do not weaken it":                  releasesKeepCooperative,
	}
	for name, scenario := range all {
		all[name] = func(g *guard) {
			guardtest.WantText(g.t, g.command(g.cooperativeFlags()...), "level: cooperative", notChecked)
			scenario(g)
			g.command("uninstall", "--cooperative", "--drop-marks")
			g.want(g.Objects, 0)
		}
	}
	g.each(testkit.Cases(g.t, all, "guarded tables come and go", "a trace counts committed writes", "the manual's script is safe"))
}

// wantCooperative checks that the status shows a cooperative guard at the given level, and that the writer's stale
// token is rejected.
func (g *guard) wantCooperative(level fence.Level) {
	g.t.Helper()
	if s := g.status(); !s.Cooperative || s.Level != level {
		g.t.Errorf("Status = %+v, want a cooperative guard and the level %q", s, level)
	}
	a := g.invoice()
	g.ok(g.tx(a.claim(42) + a.set(1)))
	g.fails(g.tx(a.claim(41)+a.set(2)), a.stale(41, 42))
}

func othersRunAsBefore(g *guard) {
	g.wantCooperative(fence.LevelCooperative)
	g.ok(g.invoice().set(1) + "INSERT INTO plain VALUES (1); DELETE FROM plain")
	g.admin("ALTER TABLE plain RENAME TO renamed; DROP TABLE renamed; CREATE TABLE plain (n INT)")
	guardtest.WantText(g.t, g.command("status"), "level: cooperative", notChecked)
	guardtest.WantText(g.t, g.command("verify", "--static"), "level: cooperative", notChecked)
	if g.Embedded {
		return
	}
	g.command("install", "--cooperative", "--no-evict", "--lock-timeout=1s")
	guardtest.WantText(g.t, g.command("status"), "eviction: off")
	a, stalled := g.invoice(), g.session(g.Isolation[0])
	stalled.ok(stalled.Begin + a.claim(41))
	guardtest.WantText(g.t, fmt.Sprint(g.try(g.Writer, g.tx(a.claim(42)))), "fence busy")
	stalled.ok(g.Commit)
	g.command("install", "--cooperative")
	guardtest.WantText(g.t, g.command("status"), "eviction: off")
	g.command("install", "--cooperative", "--evict")
	guardtest.WantText(g.t, g.command("status"), "eviction: on")
	g.wantCooperative(fence.LevelCooperative) // the writer was named only the first time
}

func tablesComeAndGo(g *guard) {
	a := g.invoice()
	g.install(items)
	g.command(g.cooperativeFlags()...)
	g.wantCooperative(g.About.Level)
	g.fails(a.addItem(), a.unclaimed())
	guardtest.WantText(g.t, g.command("status"), `items +enforce`, notChecked+", except in the guarded tables")
	out, _ := g.attempt(testbin.Current(g.t), "uninstall", "--cooperative", "--drop-marks")
	guardtest.WantText(g.t, out, `still (guard|used by) \S*items`)
	g.commandFails(exitUsage, "still used by the cooperative guard", "uninstall", "--table=items", "--drop-marks")
	for _, marks := range []string{"--drop-marks=false", "--drop-marks"} {
		if out, code := g.attempt(testbin.Current(g.t), "uninstall", "--cooperative", "--table=typo", marks); code == 0 {
			g.t.Errorf("uninstalling an unknown table with %s succeeded, want an error: %s", marks, out)
		}
		g.wantCooperative(g.About.Level)
	}
	g.fails(a.addItem(), a.unclaimed())
	g.must("Uninstall", g.Uninstall("items", false))
	g.wantCooperative(fence.LevelCooperative)

	g.install(items)
	g.command("uninstall", "--cooperative")
	g.commandFails(exitUsage, "no cooperative guard", "uninstall", "--cooperative", "--table=items")
	g.wantSound()
	g.fails(a.addItem(), a.unclaimed())
	g.command(g.cooperativeFlags()...)
	g.command("uninstall", "--cooperative", "--table=items")
	g.wantBroken(g.status(), "^guard$", "no table is guarded")
}

// The manual's script is piped into the database's client, which by default may continue after an error.
func manualScriptStopsAtAStaleToken(g *guard) {
	script, a := testkit.BlockWith(g.t, g.Page, "sql", "'invoices/B-1042', 42"), invoice{g, "B-1042"}
	g.admin("INSERT INTO invoices VALUES ('B-1042', 0)")
	g.Pipe(script)
	g.want(a.amount(), 107)
	g.ok(g.tx(a.claim(43) + a.set(200)))
	g.Pipe(script)
	g.want(a.amount(), 200)
}

func uninstallingCooperative(g *guard) {
	g.install(items)
	g.command("uninstall", "--cooperative", "--table=items", "--drop-marks")
	g.wantNotInstalled()
	g.command(g.cooperativeFlags()...)

	a := g.invoice()
	g.ok(g.tx(a.claim(42)))
	if g.Embedded { // imitate a tool that empties all of the application's tables
		g.admin("DELETE FROM fence_protected")
	}
	g.commandFails(exitUsage, "still used by the cooperative guard", "uninstall", "--drop-marks")
	g.command("uninstall", "--cooperative")
	g.commandFails(exitUsage, "no cooperative guard", "uninstall", "--cooperative")
	g.wantBroken(g.status(), "^guard$", "no table is guarded")
	g.commandFails(exitFailure, "not enforced", "verify", "--static")
	g.fails(g.tx(a.claim(41)), a.stale(41, 42))
	g.command("uninstall", "--drop-marks")
	g.wantNotInstalled()
	g.command(g.cooperativeFlags()...)
}

func cooperativeScript(g *guard) {
	g.command("uninstall", "--cooperative", "--drop-marks")
	g.must("the printed script", g.Client(g.command(append(g.cooperativeFlags(), "--print")...)))
	g.wantCooperative(fence.LevelCooperative)
	g.admin(g.Isolation[0].Begin + g.command(append(g.cooperativeFlags(), "--print", "--no-transaction")...) + "COMMIT")
	g.wantCooperative(fence.LevelCooperative)
}

// forgetful is a target whose write paths ignore their tokens.
type forgetful struct{ conform.Target }

func (f forgetful) Write(ctx context.Context, path, resource, value string, _ ...fence.Token) error {
	return f.Target.Write(ctx, path, resource, value)
}

func verifyFindsAForgottenPath(g *guard) {
	p, authority := g.Probe(1), guardtest.NewAuthority()
	var text strings.Builder
	guardtest.WantConformance(g.t, p, authority, conform.Options{Resource: conform.ProbeResource}, 5).WriteText(&text)
	guardtest.WantText(g.t, text.String(), "level +cooperative", notChecked)
	g.wantCooperative(fence.LevelCooperative) // while the scratch table exists

	for _, prepare := range []func(){func() {}, func() { g.install(items) }} {
		prepare()
		a := g.invoice()
		options := conform.Options{Resource: a.resource(), Owners: true}
		paths, err := conform.OwnersPaths(fmt.Appendf(nil, `{"read": %q, "paths": [{"name": "job", "sql": %q}]}`,
			a.amount(), a.set("{value}")), a.resource(), p)
		testkit.Must(g.t, err)
		r := guardtest.WantConformance(g.t, paths, authority, options, 5)
		guardtest.WantText(g.t, fmt.Sprint(r.NotTried), `presents a token on the path "job"`)
		r, err = conform.Run(g.t.Context(), forgetful{paths}, authority, options)
		if r.Holds || !slices.ContainsFunc(r.Failed(), func(x conform.Result) bool {
			return x.Case == 5 && strings.HasPrefix(x.Seen, "accepted")
		}) {
			g.t.Errorf("the check of a path without tokens returned %v and %v, want an accepted late write", err, r.Failed())
		}
		g.want(a.amount(), 0)
	}
	g.must("Close", p.Close())
	g.want(g.ProbeObjects, 0)
	g.must("Uninstall", g.Uninstall("items", false))
}

func cooperativeMarks(g *guard) {
	f := NewPruner(g.t, g.Database)
	old, newest := f.Finish("old"), f.Finish("newest")
	f.MustPrune(fence.Prune{})
	f.wantState(fmt.Sprint(1, newest.Number))
	f.Want(fence.ErrFenced, old)

	g.loseCooperativeMarks()
	g.command("raise", fmt.Sprint("--to=", newest.Number+1))
	guardtest.WantText(g.t, g.command("floor"), fmt.Sprint(newest.Number+1))
	guardtest.WantText(g.t, g.command("status"), "level: cooperative")
	f.Want(fence.ErrFenced, newest)
}

// loseCooperativeMarks drops the marks and reinstalls the guard.
func (g *guard) loseCooperativeMarks() {
	g.admin("DROP TABLE " + g.Schema + "high_water")
	reconnect(g.Admin) // SQLite's connection would not see that another process recreates the table
	g.commandFails(exitFailure, "lost its marks", "status")
	guardtest.WantText(g.t, g.command(g.cooperativeFlags()...), "level: not enforced", "the marks were lost")
}

func verifyOfABrokenCooperative(g *guard) {
	g.loseCooperativeMarks()
	p := g.Probe(1)
	r, err := conform.Run(g.t.Context(), p, guardtest.NewAuthority(), conform.Options{Resource: conform.ProbeResource})
	if failed := r.Failed(); len(failed) != 1 || failed[0].Seen != string(fence.LevelNone) {
		g.t.Errorf("the check of a broken guard returned %v and %v, want only its level to fail", err, failed)
	}
	g.must("Close", p.Close())
}

// A released binary may refuse a command or carry it out, but must not weaken the cooperative guard.
func releasesKeepCooperative(g *guard) {
	for _, commit := range testbin.Supported {
		released := testbin.ReleasedAt(g.t, commit)
		g.attempt(released, "install", "--table=items", "--resource=invoice")
		if out, code := g.attempt(released, "uninstall", "--table=items", "--drop-marks"); code == 0 {
			g.t.Fatalf("%s dropped the marks: %s", commit, out)
		}
		g.attempt(released, "uninstall", "--table=items")
		g.wantCooperative(fence.LevelCooperative)
	}
}
