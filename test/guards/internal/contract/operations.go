package contract

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

func (g *guard) raise(resource string, to lease.Token, want int64) {
	g.t.Helper()
	if n, err := g.Raise(resource, to); n != want || err != nil {
		g.t.Errorf("Raise(%q, %d) = %d, %v; want %d marks raised", resource, to, n, err, want)
	}
}

func (g *guard) wantFloor(want lease.Token) {
	g.t.Helper()
	if got, err := g.Floor(); got != want || err != nil {
		g.t.Errorf("Floor = %d, %v; want %d", got, err, want)
	}
}

func raiseRejectsOlderTokensAndNeverLowers(g *guard) {
	g.createInvoices()
	a, b, unmarked, later := g.invoice(), g.invoice(), g.invoice(), g.invoice()
	g.wantFloor(0)
	g.ok(g.tx(a.claim(42) + b.claim(50)))
	g.wantFloor(50)
	if s := g.status(); s.Marks != 2 || s.Highest != 50 || s.Least != 0 {
		g.t.Errorf("Status = %+v, want 2 marks up to 50 and no minimum", s)
	}
	g.raise(a.resource(), 41, 0)
	g.raise(a.resource(), 42, 0)
	g.want(a.mark(), "42 h42")
	g.raise(a.resource(), 45, 1)
	g.raise(a.resource(), 44, 0)
	g.want(a.mark(), 45)
	g.fails(g.tx(a.claim(44)), a.stale(44, 45))
	// The first claim of the token becomes its holder.
	g.ok(g.tx(a.claim(45) + a.set(1)))
	g.want(a.mark(), "45 h45")
	g.fails(g.tx(a.claimAs(45, "second")), a.conflict(45))
	g.raise(unmarked.resource(), 7, 1)
	g.want(unmarked.mark(), 7)
	g.fails(g.tx(unmarked.claim(6)), unmarked.stale(6, 7))

	// Without a resource, Raise lifts every lower mark, and the minimum for names that have none.
	g.raise("", 48, 2)
	g.raise("", 47, 0)
	g.want(a.mark(), 48)
	g.want(b.mark(), "50 h50")
	g.raise(later.resource(), 47, 0) // the minimum mark already covers the resource
	g.fails(g.tx(later.claim(47)), later.stale(47, 48))
	g.ok(g.tx(later.claim(48)))
	g.failsAs(g.Admin, "UPDATE "+g.Schema+"settings SET least = 47", tampering)
	g.wantFloor(50)
	g.raise("", 70, 4)
	g.wantFloor(70)
	if s := g.status(); s.Marks != 4 || s.Highest != 70 || s.Least != 70 || len(s.Tables) != 2 {
		g.t.Errorf("Status = %+v, want 2 tables, and 4 marks and the minimum at 70", s)
	}
	g.wantSound()

	for _, c := range []struct {
		resource    string
		to          lease.Token
		field, text string
	}{
		{"a", 0, "to", "must be an integer"}, {"a", -1, "to", "must be an integer"}, {"", 0, "to", "must be an integer"},
		{"a", lease.MaxToken + 1, "to", "must be an integer"}, {"", lease.MaxToken + 1, "to", "must be an integer"},
		{"a//b", 80, "resource", ""}, {"a\nb", 80, "resource", "control characters"},
	} {
		_, err := g.Raise(c.resource, c.to)
		bad, ok := errors.AsType[*lease.Error](err)
		if !ok || !errors.Is(err, lease.ErrBadRequest) || bad.Field != c.field || !strings.Contains(bad.Detail, c.text) {
			g.t.Errorf("Raise(%q, %d) returned %v, want the bad field %s: %s", c.resource, c.to, err, c.field, c.text)
		}
	}
}

func (g *guard) wantNotInstalled() {
	g.t.Helper()
	errs := map[string]error{"Uninstall": g.Uninstall("invoices", false)}
	_, errs["Status"] = g.Status()
	_, errs["Floor"] = g.Floor()
	_, errs["Raise"] = g.Raise("", 1)
	for call, err := range errs {
		if err != g.ErrNotInstalled {
			g.t.Errorf("%s returned %v, want %v", call, err, g.ErrNotInstalled)
		}
	}
}

func uninstallKeepsMarksUnlessDropped(g *guard) {
	g.wantNotInstalled()
	g.createInvoices()
	a := g.invoice()
	g.ok(g.tx(a.claim(42)))
	refuses := func(table string, dropMarks bool, pattern string) {
		g.t.Helper()
		err := g.Uninstall(table, dropMarks)
		guardtest.WantText(g.t, fmt.Sprint(err, hint.Of(err)), pattern)
	}
	refuses("plain", false, "plain is not guarded")
	refuses("invoices", true, `still (guard|used by) \S*items`)
	g.wantSound()
	g.must("Uninstall", g.Uninstall("invoices", false))
	refuses("invoices", false, "invoices is not guarded")
	g.ok(a.set(1))
	g.fails(a.addItem(), a.unclaimed())
	g.wantSound()
	g.must("Uninstall", g.Uninstall("items", false))
	g.install(invoices)
	g.fails(g.tx(a.claim(41)), a.stale(41, 42))

	g.must("Uninstall", g.Uninstall("invoices", false))
	g.must("Uninstall of the marks after the last table", g.Uninstall("invoices", true))
	g.want(g.Objects, 0)
	g.ok(a.set(2) + a.addItem())
	g.wantNotInstalled()
}

// wantCounted checks the sum of what report mode has counted.
func (g *guard) wantCounted(want int64) {
	g.t.Helper()
	var got int64
	for _, r := range g.status().Reported {
		got += r.Transactions + r.Statements + r.Rows // each dialect uses one of these counters
	}
	if got != want {
		g.t.Errorf("report mode has counted %d writes, want %d", got, want)
	}
}

func reportModeAdmitsWritesWithoutAToken(g *guard) {
	g.createInvoices()
	a, o := g.invoice(), invoices
	o.Mode = fence.Report
	g.wantBroken(g.install(o), `\binvoices$`, "mode is report")
	g.ok(g.tx(a.claim(42) + a.set(1)))
	g.ok(g.Isolation[0].Begin + a.set(2) + "ROLLBACK")
	g.wantCounted(0)
	g.ok(a.set(3))
	g.want(a.amount(), 3)
	g.fails(g.tx(a.claim(41)), a.stale(41, 42))
	g.fails(a.addItem(), a.unclaimed()) // the mode belongs to a table
	g.wantCounted(g.CountsPerUpdate)
	g.install(invoices)
	g.wantSound()
	g.fails(a.set(4), a.unclaimed())
}

func lostMarksAreReportedUntilRaised(g *guard) {
	g.createTables()
	a := g.invoice()
	g.install(invoices)
	for _, script := range g.LoseMarks {
		g.ok(g.tx(a.claim(51)))
		g.admin(script)
		_, err := g.Status()
		if !errors.Is(err, g.ErrNotInstalled) {
			g.t.Errorf("Status after %s returned %v, want %v", script, err, g.ErrNotInstalled)
		}
		guardtest.WantText(g.t, fmt.Sprint(err, hint.Of(err)), "lost its marks", "(?s)fence install.*fence raise.*--from-authority")
		for range 2 {
			g.wantBroken(g.install(invoices), "^guard$|high_water$", "the marks were lost")
		}
		g.raise("", 51, 0)
		g.wantSound()
		g.fails(g.tx(a.claim(49)), a.stale(49, 51))
	}
}

// Acknowledged writes and marks survive a restart, and the changes of an open transaction do not.
func marksSurviveARestart(g *guard) {
	g.createInvoices()
	for _, how := range g.Restarts {
		a, sealed := g.invoice(), g.invoice()
		g.ok(g.tx(a.claim(41) + a.set(41) + sealed.claim(41)))
		g.ok(g.tx(a.claim(42) + a.set(42)))
		g.ok(g.tx(sealed.claim(42)))
		if !g.Embedded {
			open := g.session(g.Isolation[0])
			open.ok(open.Begin + a.claim(43) + a.set(43))
		}
		g.restart(how)
		g.want(a.amount(), 42)
		g.want(a.mark(), "42 h42")
		g.fails(g.tx(a.claim(41)+a.set(41)), a.stale(41, 42))
		g.fails(g.tx(sealed.claim(41)), sealed.stale(41, 42))
		g.fails(a.set(41), a.unclaimed())
		g.ok(g.tx(a.claim(42) + a.set(44)))
		g.want(a.amount(), 44)
		g.wantSound()
	}
}

// rewrites alter a printed script in the ways that migration tools, editors and Git do.
var rewrites = map[string]struct{ pattern, with string }{
	"CRLF":                  {`\n`, "\r\n"},
	"without comment lines": {`(?m)^[ \t]*--.*\n`, ""},
	"without any comments":  {`(?m)(^|[ \t])-- .*$`, ""},
	"trimmed":               {`[ \t]*\n\s*`, "\n"},
	"indented":              {`(?m)^`, "\t"}, // as in a heredoc
}

func scriptSurvivesToolsAndLineEndings(g *guard) {
	testkit.SkipIfShort(g.t, "runs the database's client")
	g.createTables()
	a, o := g.invoice(), invoices
	o.Columns, o.AllowInsert = []string{"amount"}, true
	for name, r := range testkit.Cases(g.t, rewrites, "CRLF", "without any comments") {
		g.run(name, func(g *guard) {
			for _, o.NoTransaction = range []bool{true, false} {
				script, err := g.Plan(o)
				g.must("Plan", err)
				script = regexp.MustCompile(r.pattern).ReplaceAllString(script, r.with)
				if o.NoTransaction {
					g.admin(g.Isolation[0].Begin + script + "COMMIT")
				} else {
					g.must("the printed script", g.Client(script))
				}
				g.wantSound()
				if s := g.status(); strings.Contains(fmt.Sprint(s.Findings), "another version") {
					g.t.Errorf("Status returned the findings %v, want none about the version", s.Findings)
				}
				g.fails(a.set("amount + 1"), noToken)
				g.ok(g.tx(a.claim(42) + a.set("amount + 1")))
			}
			g.must("Uninstall", g.Uninstall("invoices", true))
		})
	}
}

func resetLowersOnlyUnissuedMarks(g *guard) {
	g.createInvoices()
	guardtest.CheckReset(g.t, g.Target, nil, g.Sealer.Seal)
	g.wantSound()
	g.failsAs(g.Admin, "UPDATE "+g.Schema+"high_water SET token = 1", tampering)
}

func lockSealsAsAWriter(g *guard) {
	g.createInvoices()
	guardtest.CheckLockSeal(g.t, g.WriterTarget, nil, g.Sealer)
}

// Each run restarts the server in another way. Only the first run needs every write path; the last run finds the marks
// of the earlier runs. CI has only the first run, whose restart is the most abrupt.
func guardPassesTheConformanceCheck(g *guard) {
	g.createInvoices()
	authority := guardtest.NewAuthority()
	runs := max(2, len(g.Restarts))
	for i := range testkit.ByTier(g.t, 1, 1, runs) {
		p := g.Probe(2 * i)
		restart := func(context.Context) error { g.restart(g.Restarts[(runs-1-i)%len(g.Restarts)]); return nil }
		r := guardtest.WantConformance(g.t, p, authority, conform.Options{Resource: "verify", Restart: restart})
		if i == 0 && len(r.Paths) < g.Paths {
			g.t.Errorf("the check has the write paths %v, want at least %d", r.Paths, g.Paths)
		}
		if r.Level != g.About.Level || r.Marks != g.About.Marks || !strings.HasPrefix(r.Server, g.About.Server) {
			g.t.Errorf("the check reports the level %q, marks in %q and the server %q, want %+v", r.Level, r.Marks, r.Server, g.About)
		}
		for _, want := range g.About.Access {
			if !slices.Contains(r.Access, want) {
				g.t.Errorf("the check reports the access %v, want it to include %v", r.Access, want)
			}
		}
		if !slices.ContainsFunc(r.Results, func(x conform.Result) bool { return x.Case == 61 && x.Expected == "rejected" }) {
			g.t.Errorf("the report lacks a late write after a prune; not tried: %v", r.NotTried)
		}
		if !g.Embedded { // a concurrent check would drop the first check's table
			other := g.Probe(0)
			if _, err := other.Read(g.t.Context(), "verify"); !errors.Is(err, fence.ErrBusy) {
				g.t.Errorf("a second check returned %v, want ErrBusy", err)
			}
			g.must("Close", other.Close())
		}
		g.must("Close", p.Close())
		g.want(g.ProbeObjects, 0)
		g.want("SELECT COUNT(*) FROM "+g.Schema+"high_water WHERE resource LIKE 'invoices/%'", 0)
		g.wantSound()
	}
}

type prober interface {
	conform.Target
	Query(context.Context, conform.Statement) (string, error)
}

// CheckOwnersPaths runs the conformance check on a file of write paths, which must pass, and returns its report. A path
// to the column amount of an unguarded table must not pass.
func CheckOwnersPaths(t *testing.T, p prober, resource, file, unguarded string) conform.Report {
	t.Helper()
	o, authority := conform.Options{Resource: resource, Owners: true}, new(guardtest.Authority)
	target, err := conform.OwnersPaths([]byte(file), resource, p)
	testkit.Must(t, err)
	report := guardtest.WantConformance(t, target, authority, o)

	target, err = conform.OwnersPaths(fmt.Appendf(nil,
		`{"read": "SELECT amount FROM %s", "paths": [{"name": "copy", "sql": "UPDATE %[1]s SET amount = {value}"}]}`, unguarded), resource, p)
	testkit.Must(t, err)
	if r, _ := conform.Run(t.Context(), target, authority, o); r.Holds {
		t.Error("the conformance check passed a path around the guard, want a failure")
	}
	if _, err := p.Query(t.Context(), conform.Statement{Parts: []string{"DELETE FROM " + unguarded}}); err == nil {
		t.Error("Query ran a DELETE, want an error")
	}
	return report
}
