package guards

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	driver "github.com/go-sql-driver/mysql"

	"github.com/highwater/highwater/cmd/highwater/internal/trace"
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/textfile"
	"github.com/highwater/highwater/lease"
)

var mysqlKind = kind{
	name: "MariaDB and MySQL", tables: true, evicts: true, zero: mysqlGuard{},
	notInstalled: mysql.ErrNotInstalled,
	open: func(_ context.Context, target string) (guard, error) {
		config, err := mysqlConfig(target)
		if err != nil {
			return nil, err
		}
		connector, err := driver.NewConnector(config)
		if err != nil {
			return nil, lease.BadRequest("TARGET", "%v", err)
		}
		return mysqlGuard{sql.OpenDB(connector)}, nil
	},
	check: func(_ context.Context, target string) error {
		return cmp.Or(checkPassword(target), errorOf(mysqlConfig(target)))
	},
	probe: func(ctx context.Context, target string) (conform.Target, error) {
		config, err := mysqlConfig(target)
		if err != nil {
			return nil, err
		}
		return mysql.Probe(ctx, config)
	},
	plan:        func(o InstallOptions) (string, error) { return mysql.Plan(mysql.InstallOptions(o.tableOptions())) },
	planRemoval: mysql.PlanUninstall,
}

type mysqlGuard struct{ db *sql.DB }

func (g mysqlGuard) install(ctx context.Context, o InstallOptions) (Installation, error) {
	before := g.privileges(ctx)
	got, err := mysql.Install(ctx, g.db, mysql.InstallOptions(o.tableOptions()))
	for _, lost := range before.without(mysqlPrivileges(got)) {
		lost.Kind, lost.Text = fence.KindWarning, "warning: "+lost.Text
		got.Findings = append(got.Findings, lost)
	}
	text := withReconfiguration(got.Reconfiguration, func(w io.Writer) { mysqlInstalled(w, got) })
	mode := modeOf(got.Installed, got.Tables, func(t mysql.Table) (string, fence.Mode) { return t.Name, t.Mode })
	return Installation{Report{got.Level, got.Findings, got, text}, mode}, err
}

func (g mysqlGuard) status(ctx context.Context) (Report, error) {
	got, err := mysql.Status(ctx, g.db)
	if err == nil {
		got.Findings = append(got.Findings, trace.Findings(ctx, g.traced())...)
	}
	return Report{got.Level, got.Findings, got, func(w io.Writer) {
		mysqlTables(w, got.Inspection)
		printMarks(w, got.Marks, got.Highest, got.Least)
		printEvictions(w, got.Evict, got.Evictions, got.Blockers)
		printResets(w, got.Resets)
		printReported(w, "TABLE\tACCOUNT\tSQLSTATE\tSTATEMENTS", got.Reported, func(r mysql.Reported) []any {
			return []any{r.Table, r.Account, r.Code, r.Statements, r.FirstAt, r.LastAt}
		})
		printMaintenance(w, got.Maintenance)
	}}, err
}

func (g mysqlGuard) traced() trace.Database { return trace.MySQL(g.db) }

func (g mysqlGuard) verify(ctx context.Context) (Report, error) {
	got, err := mysql.Verify(ctx, g.db)
	return Report{got.Level, got.Findings, got, func(w io.Writer) { mysqlTables(w, got) }}, err
}

func (g mysqlGuard) floor(ctx context.Context) (lease.Token, error) { return mysql.Floor(ctx, g.db) }

func (g mysqlGuard) raise(ctx context.Context, resource string, to lease.Token) (int64, error) {
	return mysql.Raise(ctx, g.db, resource, to)
}

func (g mysqlGuard) above(ctx context.Context, limit lease.Token) ([]fence.NamedMark, error) {
	return mysql.Above(ctx, g.db, limit)
}

func (g mysqlGuard) reset(ctx context.Context, r fence.Reset) ([]fence.NamedMark, error) {
	return mysql.Reset(ctx, g.db, r)
}

func (g mysqlGuard) prune(ctx context.Context, p fence.Prune) (fence.Pruned, error) {
	return mysql.Prune(ctx, g.db, p)
}

func (g mysqlGuard) uninstall(ctx context.Context, table string, dropMarks bool) error {
	return mysql.Uninstall(ctx, g.db, table, dropMarks)
}

func (g mysqlGuard) uninstallCooperative(ctx context.Context, alsoTable string, dropMarks bool) error {
	return mysql.UninstallCooperativeAndTable(ctx, g.db, alsoTable, dropMarks)
}

func (g mysqlGuard) privileges(ctx context.Context) privileges {
	got, _ := mysql.Verify(ctx, g.db)
	return mysqlPrivileges(got)
}

func mysqlPrivileges(got mysql.Inspection) (p privileges) {
	p.addWriters(got.Writers)
	for _, t := range got.Tables {
		if t.Exemptions != nil {
			p.addMaintainers(t.Name, t.Maintainers)
		}
	}
	return p
}

func (g mysqlGuard) seal(ctx context.Context) error {
	if err := mysql.CheckWritable(ctx, g.db); err != nil {
		return err
	}
	return fencemysql.Seal(ctx, g.db)
}

func (g mysqlGuard) close(_ context.Context, operation error) error {
	g.db.Close()
	return operation
}

// mysqlConfig reads mysql://USER:PASSWORD@HOST:PORT/DATABASE?….
func mysqlConfig(target string) (*driver.Config, error) {
	u, err := url.Parse(target)
	if err != nil || u.Opaque != "" || u.Fragment != "" || strings.Contains(strings.TrimPrefix(u.Path, "/"), "/") {
		return nil, hint.With(lease.BadRequest("TARGET", "must be mysql://USER:PASSWORD@HOST:PORT/DATABASE"),
			"in a password, write @ : / ? # and %% as %%40 %%3A %%2F %%3F %%23 and %%25")
	}
	config := driver.NewConfig()
	config.Timeout = connectTimeout
	config.Logger = &driver.NopLogger{} // the returned error already says what went wrong
	config.User = u.User.Username()
	config.Passwd = password(u, "MYSQL_PWD")
	config.DBName = strings.TrimPrefix(u.Path, "/")
	config.Net, config.Addr = "tcp", net.JoinHostPort(cmp.Or(u.Hostname(), "localhost"), cmp.Or(u.Port(), "3306"))
	for name, values := range u.Query() {
		value := values[0]
		switch name {
		case "socket":
			if u.Host != "" {
				return nil, hint.With(lease.BadRequest("TARGET", "must not have both a host and a socket"),
					"use mysql://USER@/DATABASE?socket=/run/mysqld/mysqld.sock")
			}
			config.Net, config.Addr = "unix", value
		case "timeout":
			if config.Timeout, err = time.ParseDuration(value); err != nil || config.Timeout <= 0 {
				return nil, lease.BadRequest("TARGET", "timeout must be a positive duration like 10s, not %q", value)
			}
		case "tls":
			if !slices.Contains([]string{"true", "false", "preferred", "skip-verify"}, value) {
				return nil, lease.BadRequest("TARGET", "tls must be true, false, preferred or skip-verify, not %q", value)
			}
			config.TLSConfig = value
		case "tls-ca":
			roots, err := textfile.CertPool(value)
			if err != nil {
				return nil, lease.BadRequest("TARGET", "tls-ca: %v", err)
			}
			config.TLS = &tls.Config{RootCAs: roots, ServerName: u.Hostname()}
		default:
			return nil, lease.BadRequest("TARGET", "unknown parameter %q; use socket, timeout, tls or tls-ca", name)
		}
	}
	return config, nil
}

func mysqlInstalled(w io.Writer, got mysql.Inspection) {
	if got.Installed == "" {
		printCooperativeInstalled(w, got.Writers)
		return
	}
	for _, t := range got.Tables {
		if t.Name == got.Installed {
			fmt.Fprintf(w, "%s is guarded, mode %s\nwriters: %s\n", t.Name, t.Mode, strings.Join(got.Writers, ", "))
		}
	}
	printSamples(w, got.Samples)
}

func mysqlTables(w io.Writer, got mysql.Inspection) {
	if got.Cooperative && len(got.Tables) == 0 {
		printCooperativeWriters(w, got.Writers)
		return
	}
	printRows(w, "TABLE\tMODE\tRESOURCE", got.Tables, func(t mysql.Table) []any {
		return []any{t.Name, t.Mode, t.Resource}
	})
	fmt.Fprintf(w, "writers: %s\n", strings.Join(got.Writers, ", "))
}
