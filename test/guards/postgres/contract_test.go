package postgres_test

import (
	"cmp"
	"context"
	dbsql "database/sql"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/internal/pgtest"
)

func TestContract(t *testing.T) {
	t.Parallel()
	contract.Run(t, func(t *testing.T) contract.Database {
		own := server.Another(t)
		exec(t, own.Connect(t, "postgres", "postgres"),
			"create role app login; alter default privileges in schema public grant all on tables to app; "+
				"alter default privileges in schema public grant usage on sequences to app")
		return describe(t, own, "postgres", "postgres")
	})
}

// contract describes the database, with a role as the guard's administrator.
func (d *database) contract(role string) contract.Database {
	return describe(d.t, server, d.name, role)
}

func describe(t testing.TB, s *pgtest.Server, name, role string) contract.Database {
	ctx, admin, app := t.Context(), s.Open(t, role, name), s.Open(t, "app", name)
	with := func(call func(*pgx.Conn) error) error {
		conn, err := admin.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()
		return conn.Raw(func(c any) error { return call(c.(*stdlib.Conn).Conn()) })
	}
	isolation := []contract.Isolation{{Level: dbsql.LevelReadCommitted, Begin: "begin isolation level read committed; "}}
	for _, level := range []dbsql.IsolationLevel{dbsql.LevelRepeatableRead, dbsql.LevelSerializable} {
		isolation = append(isolation, contract.Isolation{
			Level: level, Begin: "begin isolation level " + level.String() + "; ", Outdated: "SQLSTATE 40001", EarlySnapshot: true,
		})
	}
	return contract.Database{
		Admin: admin, Writer: app, Target: targetOn(t, s, role, name), WriterTarget: targetOn(t, s, "app", name), Account: "app",
		About: conform.About{
			Server: "PostgreSQL ", Marks: "table fence.high_water of the database " + name, Level: fence.LevelEnforced,
			Access: []conform.Access{
				{Who: "app", What: "public.invoices", May: "DELETE, INSERT, TRIGGER, TRUNCATE, UPDATE"},
				{Who: "postgres", What: "every table", May: "is a superuser and can disable the guard"},
			},
		},
		Paths: 13,

		Install: func(o fence.TableOptions) (r any, err error) {
			o.LockTimeout, o.NoEvict = long, true // see guards
			err = with(func(c *pgx.Conn) error { r, err = postgres.Install(ctx, c, postgres.InstallOptions(o)); return err })
			return r, err
		},
		Status: func() (r any, err error) {
			err = with(func(c *pgx.Conn) error { r, err = postgres.Status(ctx, c); return err })
			return r, err
		},
		Plan: func(o fence.TableOptions) (string, error) { return postgres.Plan(postgres.InstallOptions(o)) },
		Uninstall: func(table string, dropMarks bool) error {
			return with(func(c *pgx.Conn) error { return postgres.Uninstall(ctx, c, table, dropMarks) })
		},
		Raise: func(resource string, to lease.Token) (n int64, err error) {
			err = with(func(c *pgx.Conn) error { n, err = postgres.Raise(ctx, c, resource, to); return err })
			return n, err
		},
		Floor: func() (floor lease.Token, err error) {
			err = with(func(c *pgx.Conn) error { floor, err = postgres.Floor(ctx, c); return err })
			return floor, err
		},
		Prune: func(ctx context.Context, p fence.Prune) (r fence.Pruned, err error) {
			err = with(func(c *pgx.Conn) error { r, err = postgres.Prune(ctx, c, p); return err })
			return r, err
		},
		Probe: func(n int) conform.Target {
			p, err := postgres.Probe(ctx, s.Connect(t, role, name).Config())
			testkit.Must(t, err)
			return few{p, p.Paths()[:cmp.Or(n, len(p.Paths()))]}
		},
		InTx: func(ctx context.Context, o *dbsql.TxOptions, f func(*dbsql.Tx) error) error {
			return fence.InTx(ctx, app, o, f)
		},
		Sealer: fence.Guard(app), ErrNotInstalled: postgres.ErrNotInstalled,

		Client: func(script string) error {
			const psql = `psql -Xq -v ON_ERROR_STOP=1 "$0" 2>&1 || echo psql failed`
			if out := s.Feed(t, writeFile(t, script), "sh", "-c", psql, name); strings.Contains(out, "psql failed") {
				return errors.New(out)
			}
			return nil
		},
		Pipe:     func(script string) { s.Feed(t, writeFile(t, script), "psql", "-X", name) },
		Page:     "docs/guards/postgresql.md",
		Restarts: []func(testing.TB){s.Restart, s.Crash},
		Waiting: func() (waiting bool) {
			testkit.Must(t, admin.QueryRow("select exists (select from pg_locks where not granted)").Scan(&waiting))
			return waiting
		},

		Isolation: isolation, Claim: "select fence.enter(%v, %v, %v); ", Commit: "commit", Schema: "fence.",
		Maintenance: "select fence.maintenance('backfill'); %s", CountsPerUpdate: 1,
		Objects: `select (select count(*) from pg_namespace where nspname = 'fence') + (select count(*) from pg_event_trigger) +
			(select count(*) from pg_shdepend where refobjid = 'fence_owner'::regrole)`,
		TraceObjects: "select count(*) from pg_namespace where nspname = 'fence_trace'", TraceLog: "fence_trace.log",
		ProbeObjects: `select (select count(*) from pg_namespace where nspname = 'fence_verify') +
			(select count(*) from fence.protected where relname like 'fence_verify%')`,
		PruneHasWaited: `select count(*) from pg_locks join pg_stat_activity using (pid)
			where not granted and relation = 'fence.settings'::regclass and query_start < now() - interval '1.5 s'`,
		LoseMarks:         []string{"drop event trigger fence_start; drop event trigger fence_ddl; drop event trigger fence_drop; drop table fence.high_water cascade"},
		LoseUpdateTrigger: "alter table %s disable trigger fence_row",
		Effects: map[string][]string{
			"insert into jobs values (1) on conflict (id) do update set state = 1":                  {"update"},
			"insert into jobs values (2) on conflict (id) do update set state = 1":                  {"insert"},
			"insert into jobs values (1) on conflict do nothing":                                    nil,
			"with gone as (delete from jobs returning id) insert into jobs select id + 1 from gone": {"insert", "delete"},
		},
		Shop: contract.Shop{
			Schema: `create table customers (id int primary key); insert into customers values (1), (2);
				create table invoices (id serial primary key, status text default 'draft', amount int, note text,
					customer_id int references customers on delete set null);
				create table invoice_lines (id serial primary key, invoice_id int not null)`,
			NewInvoice: `with i as (insert into invoices (amount, customer_id) values (100, 1) returning id)
				insert into invoice_lines (invoice_id) select id from i; `,
			Migrate: `select fence.maintenance('migration'); alter table invoices alter id type bigint, alter amount type bigint,
				add reference text; alter table invoice_lines alter invoice_id type bigint`,
			Late: []string{"insert into invoices (id) values (1) on conflict (id) do update set status = 'draft'"},
		},
	}
}
