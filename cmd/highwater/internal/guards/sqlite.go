package guards

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/trace"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

var sqliteKind = kind{
	name: "SQLite", tables: true, zero: sqliteGuard{},
	notInstalled: sqlite.ErrNotInstalled,
	open: func(_ context.Context, target string) (guard, error) {
		file, err := sqliteFile(target)
		if err != nil {
			return nil, err
		}
		db, err := sqlite.Open(file)
		return sqliteGuard{db, file}, err
	},
	check: func(_ context.Context, target string) error { return errorOf(sqliteFile(target)) },
	probe: func(ctx context.Context, target string) (conform.Target, error) {
		file, err := sqliteFile(target)
		if err != nil {
			return nil, err
		}
		return sqlite.Probe(ctx, file)
	},
	plan: func(o InstallOptions) (string, error) {
		if err := checkSQLiteOptions(o); err != nil {
			return "", err
		}
		return sqlite.Plan(sqliteOptions(o))
	},
	planRemoval:  sqlite.PlanUninstall,
	checkOptions: checkSQLiteOptions,
}

type sqliteGuard struct {
	db   *sql.DB
	file string
}

func (g sqliteGuard) install(ctx context.Context, o InstallOptions) (Installation, error) {
	got, err := sqlite.Install(ctx, g.db, sqliteOptions(o))
	text := withReconfiguration(got.Reconfiguration, func(w io.Writer) { sqliteInstalled(w, got) })
	mode := modeOf(got.Installed, got.Tables, func(t sqlite.Table) (string, fence.Mode) { return t.Name, t.Mode })
	return Installation{Report{got.Level, got.Findings, got, text}, mode}, err
}

func (g sqliteGuard) status(ctx context.Context) (Report, error) {
	// Look for a stalled writer before the first query opens the database. The search opens and closes the file, which
	// would release this process's locks on it.
	blockers := sqliteBlockers(ctx, g.file)
	got, err := sqlite.Status(ctx, g.db)
	if err == nil {
		got.Findings = append(got.Findings, trace.Findings(ctx, g.traced())...)
	}
	value := struct {
		sqlite.State
		Blockers []fence.Blocker `json:"blockers,omitempty"`
	}{got, blockers}
	return Report{got.Level, got.Findings, value, func(w io.Writer) {
		sqliteTables(w, got.Inspection)
		printMarks(w, got.Marks, got.Highest, got.Least)
		printBlockers(w, blockers)
		printResets(w, got.Resets)
		printReported(w, "TABLE\tROWS", got.Reported, func(r sqlite.Reported) []any {
			return []any{r.Table, r.Rows, r.FirstAt, r.LastAt}
		})
		printMaintenance(w, got.Maintenance)
	}}, err
}

func (g sqliteGuard) traced() trace.Database { return trace.SQLite(g.db, g.file) }

func (g sqliteGuard) verify(ctx context.Context) (Report, error) {
	got, err := sqlite.Verify(ctx, g.db)
	return Report{got.Level, got.Findings, got, func(w io.Writer) { sqliteTables(w, got) }}, err
}

func (g sqliteGuard) floor(ctx context.Context) (lease.Token, error) { return sqlite.Floor(ctx, g.db) }

func (g sqliteGuard) raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	return sqlite.Raise(ctx, g.db, resource, to)
}

func (g sqliteGuard) above(ctx context.Context, limit lease.Token) ([]fence.NamedMark, error) {
	return sqlite.Above(ctx, g.db, limit)
}

func (g sqliteGuard) reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	return sqlite.Reset(ctx, g.db, r)
}

func (g sqliteGuard) prune(ctx context.Context, p fence.Prune) (fence.Pruned, error) {
	return sqlite.Prune(ctx, g.db, p)
}

func (g sqliteGuard) uninstall(ctx context.Context, table string, dropMarks bool) error {
	return sqlite.Uninstall(ctx, g.db, table, dropMarks)
}

func (g sqliteGuard) uninstallCooperative(ctx context.Context, alsoTable string, dropMarks bool) error {
	return sqlite.UninstallCooperativeAndTable(ctx, g.db, alsoTable, dropMarks)
}

func (g sqliteGuard) seal(ctx context.Context) error { return fencesqlite.Seal(ctx, g.db) }

func (g sqliteGuard) close(_ context.Context, operation error) error {
	g.db.Close()
	err := fencesqlite.Translate(operation)
	if errors.Is(err, fence.ErrBusy) {
		if pid := sqliteWriter(g.file); pid > 0 {
			return hint.With(err, "process %d holds the write lock; if it is stalled, run kill -KILL %[1]d", pid)
		}
	}
	return err
}

func sqliteOptions(o InstallOptions) sqlite.InstallOptions {
	return sqlite.InstallOptions{
		Table: o.Table, Resource: o.Resource, Mode: valueOf(o.Mode), NoTransaction: o.NoTransaction, Cooperative: o.Cooperative,
		Keep: o.keep(),
		Exemptions: &sqlite.Exemptions{
			Columns: o.Columns, AllowInsert: valueOf(o.AllowInsert), Maintainers: o.Maintainer, Operations: o.operations(),
		},
	}
}

func checkSQLiteOptions(o InstallOptions) error {
	switch {
	case len(o.Writer) > 0:
		return lease.BadRequest("writer", "is not supported for SQLite")
	case o.LockTimeout != nil && *o.LockTimeout != sqlite.DefaultBusyTimeout:
		return hint.With(lease.BadRequest("lock-timeout", "is not supported for SQLite"),
			"set PRAGMA busy_timeout in each writer")
	}
	return nil
}

// sqliteFile returns the file of a target sqlite:FILE.
func sqliteFile(target string) (string, error) {
	file := strings.TrimPrefix(target, "sqlite:")
	if file == "" || strings.HasPrefix(file, "//") {
		return "", lease.BadRequest("TARGET", "must be sqlite:FILE, with the path of a database")
	}
	return file, nil
}

func sqliteInstalled(w io.Writer, got sqlite.Inspection) {
	if got.Installed == "" {
		fmt.Fprintln(w, cooperativeInstalled)
		return
	}
	for _, t := range got.Tables {
		if t.Name == got.Installed {
			fmt.Fprintf(w, "%s is guarded, mode %s\n", t.Name, t.Mode)
		}
	}
	printSamples(w, got.Samples)
}

func sqliteTables(w io.Writer, got sqlite.Inspection) {
	if got.Cooperative && len(got.Tables) == 0 {
		return
	}
	printRows(w, "TABLE\tMODE\tRESOURCE", got.Tables, func(t sqlite.Table) []any {
		return []any{t.Name, t.Mode, t.Resource}
	})
}
