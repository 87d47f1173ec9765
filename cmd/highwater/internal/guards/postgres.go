package guards

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

var postgresKind = kind{
	name:   "PostgreSQL",
	tables: true,
	evicts: true,
	plan: func(o InstallOptions) (string, error) {
		return postgres.Plan(postgres.InstallOptions(o.tableOptions()))
	},
	install: func(ctx context.Context, target string, o InstallOptions) (Report, error) {
		options := postgres.InstallOptions(o.tableOptions())
		if _, err := postgres.Plan(options); err != nil { // before anything is dialled
			return Report{}, err
		}
		return onPostgres(ctx, target, func(conn *pgx.Conn) (Report, error) {
			got, err := postgres.Install(ctx, conn, options)
			return postgresInstalled(got), err
		})
	},
	status: func(ctx context.Context, target string) (Report, error) {
		return onPostgres(ctx, target, func(conn *pgx.Conn) (Report, error) {
			got, err := postgres.Status(ctx, conn)
			return Report{got.Level, got.Findings, got, func(w io.Writer) { postgresState(w, got) }}, err
		})
	},
	verify: func(ctx context.Context, target string) (Report, error) {
		return onPostgres(ctx, target, func(conn *pgx.Conn) (Report, error) {
			got, err := postgres.Verify(ctx, conn)
			return Report{got.Level, got.Findings, got, func(w io.Writer) { postgresTables(w, got.Tables) }}, err
		})
	},
	floor: func(ctx context.Context, target string) (lease.Token, error) {
		return onPostgres(ctx, target, func(conn *pgx.Conn) (lease.Token, error) { return postgres.Floor(ctx, conn) })
	},
	raise: func(ctx context.Context, target, resource string, to lease.Token) (int64, error) {
		return onPostgres(ctx, target, func(conn *pgx.Conn) (int64, error) {
			return postgres.Raise(ctx, conn, resource, to)
		})
	},
	above: func(ctx context.Context, target string, limit lease.Token) ([]fence.NamedMark, error) {
		return onPostgres(ctx, target, func(conn *pgx.Conn) ([]fence.NamedMark, error) {
			return postgres.Above(ctx, conn, limit)
		})
	},
	reset: func(ctx context.Context, target string, r fence.Reset) ([]fence.NamedMark, error) {
		return onPostgres(ctx, target, func(conn *pgx.Conn) ([]fence.NamedMark, error) {
			return postgres.Reset(ctx, conn, r)
		})
	},
	prune: func(ctx context.Context, target string, p fence.Prune) (fence.Pruned, error) {
		return onPostgres(ctx, target, func(conn *pgx.Conn) (fence.Pruned, error) { return postgres.Prune(ctx, conn, p) })
	},
	uninstall: func(ctx context.Context, target, table string, dropMarks bool) error {
		_, err := onPostgres(ctx, target, func(conn *pgx.Conn) (struct{}, error) {
			return struct{}{}, postgres.Uninstall(ctx, conn, table, dropMarks)
		})
		return err
	},
	probe: func(ctx context.Context, target string) (conform.Target, error) {
		config, err := postgresConfig(target)
		if err != nil {
			return nil, err
		}
		return postgres.Probe(ctx, config)
	},
}

// postgresURLError explains why the driver rejected a target. Only errors about TLS are passed on: others can
// quote part of a password.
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

// onPostgres does something over one connection.
func onPostgres[T any](ctx context.Context, target string, do func(*pgx.Conn) (T, error)) (T, error) {
	var none T
	config, err := postgresConfig(target)
	if err != nil {
		return none, err
	}
	conn, err := postgres.Connect(ctx, config)
	if err != nil {
		return none, err
	}
	defer closePostgres(ctx, conn)
	return do(conn)
}

// closePostgres gives the driver time to cancel an interrupted statement before the process exits. The server would
// otherwise keep waiting for that statement's lock, with writers queued behind it.
func closePostgres(ctx context.Context, conn *pgx.Conn) {
	conn.Close(context.WithoutCancel(ctx))
	select {
	case <-conn.PgConn().CleanupDone():
	case <-time.After(time.Second):
	}
}

func postgresInstalled(got postgres.Inspection) Report {
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		for _, t := range got.Tables {
			if t.Name == got.Installed {
				fmt.Fprintf(w, "%s is guarded, mode %s\nwriters: %s\n", t.Name, t.Mode, strings.Join(t.Writers, ", "))
			}
		}
		printSamples(w, got.Samples)
	}}
}

func postgresTables(w io.Writer, tables []postgres.Table) {
	printRows(w, "TABLE\tMODE\tRESOURCE\tWRITERS\tOWNER\tPARTITIONS", tables, func(t postgres.Table) []any {
		return []any{t.Name, t.Mode, t.Resource, strings.Join(t.Writers, ","), t.Owner, t.Partitions}
	})
}

func postgresState(w io.Writer, got postgres.State) {
	postgresTables(w, got.Tables)
	printMarks(w, got.Marks, got.Highest, got.Least)
	printEvictions(w, got.Evict, got.Evictions, got.Blockers)
	printResets(w, got.Resets)
	printReported(w, "TABLE\tROLE\tSQLSTATE\tTRANSACTIONS", got.Reported, func(r postgres.Reported) []any {
		return []any{r.Table, r.Role, r.Code, r.Transactions, r.FirstAt, r.LastAt}
	})
	printMaintenance(w, got.Maintenance)
}
