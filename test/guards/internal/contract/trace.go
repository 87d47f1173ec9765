package contract

import (
	"os"
	"strings"
	"syscall"

	"github.com/highwater/highwater/test/guards/internal/guardtest"
)

const exitInconclusive = 75

func (g *guard) trace(args ...string) guardtest.Trace {
	g.t.Helper()
	return guardtest.StartTrace(g.t, g.Target, args...)
}

// fencedInsert is what a trace sees of writeFenced.
const fencedInsert = "items insert 1/0"

func (g *guard) writeFenced() {
	a := g.invoice()
	g.ok(g.tx(a.claim(42) + a.addItem()))
}

func traceCountsCommittedWrites(g *guard) {
	a, trace := g.invoice(), g.trace("--ignore=plain")
	g.ok(g.tx(a.claim(42) + a.set(1) + a.addItem() + a.addItem()))
	g.ok(g.Isolation[0].Begin + a.set(2) + "ROLLBACK; INSERT INTO plain VALUES (1)")
	trace.Stop(0, "invoices update 1/0, items insert 2/0")

	trace = g.trace()
	g.ok(g.tx(a.claim(42)+a.set(3)) + "; " + a.set(4) + g.tx("DELETE FROM items WHERE invoice = '"+a.id+"'; "))
	role := `"roles":\["` + g.Account
	if g.Embedded {
		role = ""
	}
	trace.Stop(exitFailure, "invoices update 1/1, items delete 0/2", role)
	g.want(g.TraceObjects, 0)
}

func traceFailsClosedAndLeavesNothing(g *guard) {
	g.createTables()
	g.trace("--", "true").Want(exitFailure, "", "has no guard")
	g.command(g.cooperativeFlags()...)
	all := scenarios{
		"refusals":           traceRefusals,
		"commands":           traceOfCommands,
		"schema changes":     traceOfSchemaChanges,
		"kill":               killedTrace,
		"open transactions":  traceBesideOpenTransactions,
		"a guarded table":    traceOfAGuardedTable,
		"unusual table name": traceOfAnUnusualName,
	}
	if !g.Embedded {
		all["truncate"], all["lost connection"] = traceOfTruncate, traceAcrossARestart
	}
	for name, scenario := range all {
		all[name] = func(g *guard) {
			scenario(g)
			g.want(g.TraceObjects, 0)
		}
	}
	g.each(all)
}

func traceRefusals(g *guard) {
	g.commandFails(exitUsage, `(?s)--yes.*triggers to \d+ tables of the database`, "trace")
	g.trace("--ignore=typo", "--", "true").Want(exitUsage, "", "--ignore", "typo")
	g.trace("--", "./no-such-job").Want(exitUsage, "", "cannot run")
	if !g.Embedded {
		guardtest.StartTrace(g.t, g.WriterTarget, "--", "true").Want(exitFailure, "", "privilege")
	}
	g.want(g.TraceObjects, 0)
	first := g.trace()
	g.trace("--", "true").Want(exitFailure, "", "another trace is running")
	g.writeFenced()
	first.Signal(g.t, syscall.SIGHUP)
	first.Want(0, fencedInsert)
}

func traceOfCommands(g *guard) {
	g.trace("--", "echo", "not JSON").Want(exitInconclusive, "", "nothing was written", "not JSON")
	g.trace("--", "sh", "-c", "exit 3").Want(exitInconclusive, "", "command failed: exit status 3")
	trace := g.trace("--", "sh", "-c", "echo started; exec sleep 600")
	trace.AwaitOutput(g.t, "started", 1)
	g.writeFenced()
	trace.Stop(exitInconclusive, fencedInsert, "interrupted")
}

func traceOfSchemaChanges(g *guard) {
	for _, c := range []struct{ script, cause string }{
		{"CREATE TABLE added (n INT)", "added was created"},
		{"DROP TABLE added; CREATE TABLE added (n INT)", "added was dropped and created again"},
		{"ALTER TABLE added RENAME TO renamed", "added was dropped or renamed"},
		{"DROP TABLE renamed", "renamed was dropped"},
		{"DELETE FROM " + g.TraceLog + " WHERE number < 0", "was emptied"},
	} {
		trace := g.trace()
		g.writeFenced()
		g.admin(c.script)
		trace.Stop(exitInconclusive, fencedInsert, c.cause)
	}
	trace := g.trace()
	g.writeFenced()
	g.admin("CREATE TEMPORARY TABLE scratch (n INT); INSERT INTO scratch VALUES (1)")
	trace.Stop(0, fencedInsert)
}

func killedTrace(g *guard) {
	trace := g.trace()
	trace.Signal(g.t, os.Kill)
	trace.Wait(g.t)
	g.writeFenced()
	g.ok(g.invoice().set(1))
	guardtest.WantText(g.t, g.command("status"), "level: cooperative", `fence_trace_\* on \d+ tables`, g.TraceLog)
	trace = g.trace()
	g.writeFenced()
	trace.Stop(0, fencedInsert)
	if status := g.command("status"); strings.Contains(status, "fence_trace") {
		g.t.Errorf("after a complete trace, status printed\n%s\nwant no trace", status)
	}
}

func traceBesideOpenTransactions(g *guard) {
	trace, open := g.trace(), g.session(g.Isolation[0])
	g.writeFenced()
	open.ok(open.Begin + "INSERT INTO plain VALUES (1)")
	trace.Stop(exitInconclusive, fencedInsert, "could not be removed")
	if !g.Embedded {
		guardtest.WantText(g.t, g.command("status"), "on 1 table")
	}
	open.ok("ROLLBACK")
	g.trace("--", "true").Want(exitInconclusive, "", "nothing was written")

	open.ok(open.Begin + "INSERT INTO plain VALUES (1)")
	defer open.ok("ROLLBACK")
	if g.Embedded {
		g.trace("--", "true").Want(exitFailure, "", "holds the write lock")
	} else {
		g.trace("--", "true").Want(exitInconclusive, "", "plain could not be watched", `--ignore (public\.)?plain `)
	}
}

func traceOfAGuardedTable(g *guard) {
	g.install(items)
	a, trace := g.invoice(), g.trace()
	g.writeFenced()
	g.fails(a.addItem(), a.unclaimed())
	trace.Stop(0, fencedInsert)
	g.wantSound()
	g.must("Uninstall", g.Uninstall("items", false))
}

func traceOfAnUnusualName(g *guard) {
	const name = `fence_Größe-1'; %s`
	quoted, shown := `"`+name+`"`, name
	if g.Backslashes {
		quoted = "`" + name + "`"
	} else if !g.Embedded {
		shown = quoted
	}
	g.admin("CREATE TABLE " + quoted + " (n INT)")
	trace := g.trace()
	g.ok("INSERT INTO " + quoted + " VALUES (1)")
	trace.Stop(exitFailure, shown+" insert 0/1")
	trace = g.trace("--ignore", quoted, "--ignore=PLAIN")
	g.writeFenced()
	g.admin("DROP TABLE " + quoted)
	trace.Stop(0, fencedInsert)
}

func traceOfTruncate(g *guard) {
	trace := g.trace()
	g.admin("TRUNCATE plain")
	trace.Stop(exitFailure, "plain truncate 0/1")
}

func traceAcrossARestart(g *guard) {
	trace := g.trace("--", "sh", "-c", "echo started; exec sleep 600")
	trace.AwaitOutput(g.t, "started", 1)
	g.writeFenced()
	g.restart(g.Restarts[0])
	trace.Stop(exitInconclusive, fencedInsert, "connection to the database was lost")
}
