package guards

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/highwater/highwater/cmd/highwater/internal/trace"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencepgx"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

var postgresKind = kind{
	name: "PostgreSQL", tables: true, evicts: true, zero: postgresGuard{},
	notInstalled: postgres.ErrNotInstalled,
	open: func(ctx context.Context, target string) (guard, error) {
		config, err := postgresConfig(target)
		if err != nil {
			return nil, err
		}
		conn, err := postgres.Connect(ctx, config)
		if err != nil {
			return nil, err
		}
		config = conn.Config() // Connect may have changed the configuration to suit a connection pooler
		config.RuntimeParams["client_encoding"] = "UTF8"
		return postgresGuard{conn, stdlib.OpenDB(*config)}, nil
	},
	check: func(_ context.Context, target string) error {
		return cmp.Or(checkPassword(target), errorOf(postgresConfig(target)))
	},
	probe: func(ctx context.Context, target string) (conform.Target, error) {
		config, err := postgresConfig(target)
		if err != nil {
			return nil, err
		}
		return postgres.Probe(ctx, config)
	},
	plan:         postgresPlan,
	planRemoval:  postgres.PlanUninstall,
	checkOptions: func(o InstallOptions) error { return errorOf(postgresPlan(o)) },
}

func postgresPlan(o InstallOptions) (string, error) {
	return postgres.Plan(postgres.InstallOptions(o.tableOptions()))
}

type postgresGuard struct {
	conn *pgx.Conn
	pool *sql.DB // used only by a trace; connects on first use
}

func (g postgresGuard) install(ctx context.Context, o InstallOptions) (Installation, error) {
	got, err := postgres.Install(ctx, g.conn, postgres.InstallOptions(o.tableOptions()))
	mode := modeOf(got.Installed, got.Tables, func(t postgres.Table) (string, fence.Mode) { return t.Name, t.Mode })
	return Installation{postgresInstalled(got), mode}, err
}

func (g postgresGuard) status(ctx context.Context) (Report, error) {
	got, err := postgres.Status(ctx, g.conn)
	if err == nil {
		got.Findings = append(got.Findings, trace.Findings(ctx, g.traced())...)
	}
	return Report{got.Level, got.Findings, got, func(w io.Writer) { postgresState(w, got) }}, err
}

func (g postgresGuard) traced() trace.Database { return trace.Postgres(g.pool) }

func (g postgresGuard) verify(ctx context.Context) (Report, error) {
	got, err := postgres.Verify(ctx, g.conn)
	return Report{got.Level, got.Findings, got, func(w io.Writer) { postgresTables(w, got) }}, err
}

func (g postgresGuard) floor(ctx context.Context) (lease.Token, error) {
	return postgres.Floor(ctx, g.conn)
}

func (g postgresGuard) raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	return postgres.Raise(ctx, g.conn, resource, to)
}

func (g postgresGuard) above(ctx context.Context, limit lease.Token) ([]fence.NamedMark, error) {
	return postgres.Above(ctx, g.conn, limit)
}

func (g postgresGuard) reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	return postgres.Reset(ctx, g.conn, r)
}

func (g postgresGuard) prune(ctx context.Context, p fence.Prune) (fence.Pruned, error) {
	return postgres.Prune(ctx, g.conn, p)
}

func (g postgresGuard) uninstall(ctx context.Context, table string, dropMarks bool) error {
	return postgres.Uninstall(ctx, g.conn, table, dropMarks)
}

func (g postgresGuard) uninstallCooperative(ctx context.Context, alsoTable string, dropMarks bool) error {
	return postgres.UninstallCooperativeAndTable(ctx, g.conn, alsoTable, dropMarks)
}

func (g postgresGuard) privileges(ctx context.Context) (p privileges) {
	got, _ := postgres.Verify(ctx, g.conn)
	p.addWriters(got.Writers)
	for _, t := range got.Tables {
		p.addMaintainers(t.Name, t.Maintainers)
	}
	return p
}

func (g postgresGuard) seal(ctx context.Context) error {
	if err := postgres.CheckWritable(ctx, g.conn); err != nil {
		return err
	}
	return fencepgx.Seal(ctx, g.conn)
}

// close gives the driver time to cancel an interrupted statement before the process exits. The server would otherwise
// keep waiting for that statement's lock, with writers queued behind it.
func (g postgresGuard) close(ctx context.Context, operation error) error {
	g.pool.Close()
	g.conn.Close(context.WithoutCancel(ctx))
	select {
	case <-g.conn.PgConn().CleanupDone():
	case <-time.After(time.Second):
	}
	return operation
}

// postgresURLError explains why the driver rejected a target. It includes the driver's error only if the error is about
// TLS, because other errors can quote part of a password.
func postgresURLError(err error) error {
	cause := errors.Unwrap(err)
	if cause != nil && strings.HasSuffix(err.Error(), "failed to configure TLS ("+cause.Error()+")") {
		return hint.With(lease.BadRequest("TARGET", "%v", cause),
			"check sslmode, sslrootcert, sslcert and sslkey in the URL, and the PGSSL* variables")
	}
	return hint.With(lease.BadRequest("TARGET", "is not a valid PostgreSQL URL"),
		"check its parameters; in a password, write @ : / ? %% as %%40 %%3A %%2F %%3F %%25")
}

func postgresConfig(target string) (*pgx.ConnConfig, error) {
	target, cleanup, err := normalizeRootCert(target)
	if err != nil {
		return nil, err
	}
	defer cleanup()
	config, err := pgx.ParseConfig(target)
	if err != nil {
		return nil, postgresURLError(err)
	}
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	config.RuntimeParams["application_name"] = cmp.Or(config.RuntimeParams["application_name"], "highwater fence")
	return config, nil
}

func postgresInstalled(got postgres.Inspection) Report {
	return Report{got.Level, got.Findings, got, withReconfiguration(got.Reconfiguration, func(w io.Writer) {
		if got.Installed == "" {
			printCooperativeInstalled(w, got.Writers)
			return
		}
		for _, t := range got.Tables {
			if t.Name == got.Installed {
				fmt.Fprintf(w, "%s is guarded, mode %s\nwriters: %s\n", t.Name, t.Mode, strings.Join(t.Writers, ", "))
			}
		}
		printOtherWriters(w, got)
		printSamples(w, got.Samples)
	})}
}

func postgresTables(w io.Writer, got postgres.Inspection) {
	if got.Cooperative && len(got.Tables) == 0 {
		printCooperativeWriters(w, got.Writers)
		return
	}
	printRows(w, "TABLE\tMODE\tRESOURCE\tWRITERS\tOWNER\tPARTITIONS", got.Tables, func(t postgres.Table) []any {
		return []any{t.Name, t.Mode, t.Resource, strings.Join(t.Writers, ","), t.Owner, t.Partitions}
	})
	printOtherWriters(w, got)
}

// printOtherWriters prints the roles that may present tokens, but that are not listed as a writer of any guarded table.
func printOtherWriters(w io.Writer, got postgres.Inspection) {
	others := slices.DeleteFunc(slices.Clone(got.Writers), func(role string) bool {
		return slices.ContainsFunc(got.Tables, func(t postgres.Table) bool { return slices.Contains(t.Writers, role) })
	})
	if len(others) > 0 {
		fmt.Fprintf(w, "other writers: %s\n", printable.Line(strings.Join(others, ", ")))
	}
}

func postgresState(w io.Writer, got postgres.State) {
	postgresTables(w, got.Inspection)
	printMarks(w, got.Marks, got.Highest, got.Least)
	printEvictions(w, got.Evict, got.Evictions, got.Blockers)
	printResets(w, got.Resets)
	printReported(w, "TABLE\tROLE\tSQLSTATE\tTRANSACTIONS", got.Reported, func(r postgres.Reported) []any {
		return []any{r.Table, r.Role, r.Code, r.Transactions, r.FirstAt, r.LastAt}
	})
	printMaintenance(w, got.Maintenance)
}
