// Package contract is the test suite that every SQL guard must pass. A dialect describes its database with a
// [Database], calls [Run], and keeps only the tests of its own syntax, settings and tools.
package contract

import (
	"context"
	"database/sql"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
)

// Database is one database of a dialect. Each fragment of SQL in its fields ends with a semicolon and a space, unless
// the fragment ends a script.
type Database struct {
	// Admin can change the schema and the guard. Writer can only write to the tables, including those created later.
	Admin, Writer *sql.DB
	// Target and WriterTarget name the database on the command line, for these two accounts.
	Target, WriterTarget string
	// Account is the name of the writer's account.
	Account string
	// Embedded is set for SQLite: it has no accounts and one writer at a time, and its errors cannot quote values.
	Embedded bool
	// FollowsRenames is set for PostgreSQL, whose guard knows a table by its OID, and not by the names of its triggers.
	FollowsRenames bool
	// About is what the conformance check must report. About.Server is a prefix of the reported server, and
	// About.Access a subset of the reported access.
	About conform.About
	// Paths is the lowest number of write paths that the conformance check must have.
	Paths int

	// The following fields call the functions of the dialect's package. Install and Status return the package's
	// Inspection and State.
	Install   func(fence.TableOptions) (any, error)
	Status    func() (any, error)
	Plan      func(fence.TableOptions) (string, error)
	Uninstall func(table string, dropMarks bool) error
	Raise     func(resource string, to lease.Token) (int64, error)
	Floor     func() (lease.Token, error)
	Prune     func(context.Context, fence.Prune) (fence.Pruned, error)
	// Probe returns a prober with the first n write paths, or all of them if n is 0.
	Probe func(n int) conform.Target
	// InTx calls the dialect's Go helper as the writer.
	InTx func(context.Context, *sql.TxOptions, func(*sql.Tx) error) error
	// Sealer is the guard that the Go helper uses.
	Sealer fence.Sealer
	// ErrNotInstalled is the error of that name in the dialect's package.
	ErrNotInstalled error

	// Client runs a script in the database's command-line client, as the administrator.
	Client func(script string) error
	// Pipe is like Client, but uses the client's default options, and ignores errors.
	Pipe func(script string)
	// Page is the guard's page of the manual.
	Page string
	// Exec, if set, runs every script in place of Admin and Writer. It rolls back after an error.
	Exec func(script string) error
	// Restarts are the ways to stop the server and start it again, the most abrupt one last.
	Restarts []func(testing.TB)
	// Waiting reports whether a session waits for a lock.
	Waiting func() bool

	// Isolation lists the isolation levels, the default first.
	Isolation []Isolation
	// Claim is a format string for the SQL that presents a token. It takes the resource, the token and the holder as
	// SQL expressions.
	Claim string
	// Commit ends a transaction that has claims.
	Commit string
	// Maintenance is a format string that wraps some SQL in a maintenance transaction of the writer.
	Maintenance string
	// Backslashes is set if a backslash in a string literal must be doubled.
	Backslashes bool
	// Schema is the prefix of the names of the guard's tables.
	Schema string
	// Objects is a query that counts the objects of a guard. ProbeObjects counts the objects of a conformance check.
	Objects, ProbeObjects string
	// TraceObjects is a query that counts the objects of a trace. TraceLog is the name of the trace's table.
	TraceObjects, TraceLog string
	// PruneHasWaited is a query that counts the prunes that have waited for a lock for longer than they would by
	// default.
	PruneHasWaited string
	// LoseMarks are scripts that drop the marks, as a careless migration would.
	LoseMarks []string
	// LoseUpdateTrigger is a format string for the SQL that removes a table's check of updates. It takes the table's
	// name.
	LoseUpdateTrigger string
	// CountsPerUpdate is how much report mode counts for an UPDATE of one row.
	CountsPerUpdate int64
	Shop            Shop
	// Effects maps the dialect's own ways to write to the table jobs (id, state, note), which has the row 1, to the
	// guarded operations under which each write needs a token.
	Effects map[string][]string
	// SilentCascades is set if the actions of foreign keys fire no triggers.
	SilentCascades bool
}

// Isolation is an isolation level.
type Isolation struct {
	Level sql.IsolationLevel
	Begin string
	// Outdated is part of the error with which a claim can be refused because its snapshot is older than the mark.
	Outdated string
	// EarlySnapshot is set if the snapshot is taken before the claim. A claim that had to wait must then be refused.
	EarlySnapshot bool
}

// Open returns an empty database without a guard. No other test may use its server.
type Open func(*testing.T) Database

type scenarios = map[string]func(*guard)

// Run runs the whole contract.
func Run(t *testing.T, open Open) {
	RunWrites(t, open)
	for name, scenario := range (scenarios{
		"RaiseRejectsOlderTokensAndNeverLowers": raiseRejectsOlderTokensAndNeverLowers,
		"UninstallKeepsMarksUnlessDropped":      uninstallKeepsMarksUnlessDropped,
		"ReportModeAdmitsWritesWithoutAToken":   reportModeAdmitsWritesWithoutAToken,
		"ExemptWritesAreNotCountedInReportMode": exemptWritesAreNotCountedInReportMode,
		"LostMarksAreReportedUntilRaised":       lostMarksAreReportedUntilRaised,
		"MarksSurviveARestart":                  marksSurviveARestart,
		"ScriptSurvivesToolsAndLineEndings":     scriptSurvivesToolsAndLineEndings,
		"ResetLowersOnlyUnissuedMarks":          resetLowersOnlyUnissuedMarks,
		"InstallingAgainKeepsTheOptions":        installingAgainKeepsTheOptions,
		"ScriptRefusesToResetAnOption":          scriptRefusesToResetAnOption,
		"LockSealsAsAWriter":                    lockSealsAsAWriter,
		"GuardPassesTheConformanceCheck":        guardPassesTheConformanceCheck,
		"PruneKeepsRejectionsAndLiveLeases":     pruneKeepsRejectionsAndLiveLeases,
		"CooperativeGuardChecksOnlyTokens":      cooperativeGuardChecksOnlyTokens,
		"OnlyListedOperationsNeedAToken":        onlyListedOperationsNeedAToken,
		"WorkQueueProcessesEachOrderOnce":       workQueueProcessesEachOrderOnce,
	}) {
		run(t, open, name, scenario)
	}
	if testkit.ByTier(t, false, false, true) {
		run(t, open, "ExemptionsPassTheConformanceCheck", exemptionsPassTheConformanceCheck)
		run(t, open, "TraceFailsClosedAndLeavesNothing", traceFailsClosedAndLeavesNothing)
	}
}

// RunWrites runs the part of the contract that depends on how a writer's SQL reaches the database.
func RunWrites(t *testing.T, open Open) {
	run(t, open, "Writes", func(g *guard) {
		g.createInvoices()
		g.each(writes)
		if !g.Embedded {
			interleave(g)
		}
	})
	run(t, open, "ExemptionsLetOtherCodeShareTheTables", exemptionsLetOtherCodeShareTheTables)
}

func run(t *testing.T, open Open, name string, scenario func(*guard)) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		scenario(&guard{Database: open(t), t: t, used: new(int)})
	})
}
