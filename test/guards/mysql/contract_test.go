package mysql_test

import (
	"cmp"
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/conform"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/internal/mytest"
)

func TestContract(t *testing.T) {
	t.Parallel()
	contract.Run(t, func(t *testing.T) contract.Database {
		d := emptyOn(t, mytest.Start(t))
		d.exec("ALTER DATABASE " + d.name + " CHARACTER SET utf8mb4")
		return d.contract()
	})
}

func (d *database) contract() contract.Database {
	ctx, app, account := d.t.Context(), d.server.Open(d.t, d.app, d.name), d.app+"@localhost"
	var isolation []contract.Isolation
	for _, level := range []sql.IsolationLevel{
		sql.LevelRepeatableRead, sql.LevelReadCommitted, sql.LevelSerializable, sql.LevelReadUncommitted,
	} {
		isolation = append(isolation, contract.Isolation{
			Level: level, Begin: "SET TRANSACTION ISOLATION LEVEL " + level.String() + "; " + begin, Outdated: "Error 1020",
		})
	}
	product := "MySQL "
	if d.server.MariaDB() {
		product = "MariaDB "
	}
	return contract.Database{
		Admin: d.server.Open(d.t, "root", d.name), Writer: app, Account: account,
		Target: d.target(), WriterTarget: strings.Replace(d.target(), "root@", d.app+"@", 1),
		About: conform.About{
			Server: product, Marks: "table high_water of the database fence", Level: fence.LevelEnforced,
			Access: []conform.Access{
				{Who: account, What: d.name + ".invoices", May: "DELETE, INSERT, UPDATE"},
				{Who: "root@localhost", What: "every table", May: "is an administrator and can remove the guard"},
			},
		},
		Paths: 18,

		Install: func(o fence.TableOptions) (any, error) { return mysql.Install(ctx, d.root, mysql.InstallOptions(o)) },
		Status:  func() (any, error) { return mysql.Status(ctx, d.root) },
		Plan: func(o fence.TableOptions) (string, error) {
			o.Writers = []string{account}
			return mysql.Plan(mysql.InstallOptions(o))
		},
		Uninstall: func(table string, dropMarks bool) error { return mysql.Uninstall(ctx, d.root, table, dropMarks) },
		Raise:     func(resource string, to lease.Token) (int64, error) { return mysql.Raise(ctx, d.root, resource, to) },
		Floor:     func() (lease.Token, error) { return mysql.Floor(ctx, d.root) },
		Prune:     func(ctx context.Context, p fence.Prune) (fence.Pruned, error) { return mysql.Prune(ctx, d.root, p) },
		Probe: func(n int) conform.Target {
			p := d.probe()
			return few{p, p.Paths()[:cmp.Or(n, len(p.Paths()))]}
		},
		InTx: func(ctx context.Context, o *sql.TxOptions, f func(*sql.Tx) error) error {
			return fencemysql.InTx(ctx, app, o, f)
		},
		Sealer: fencemysql.Guard(app), ErrNotInstalled: mysql.ErrNotInstalled,

		Client:   func(script string) error { _, err := d.server.Try(script, d.name); return err },
		Pipe:     func(script string) { d.server.Try(script, d.name) },
		Page:     "docs/guards/mysql.md",
		Restarts: []func(testing.TB){d.server.Restart, d.server.Crash},
		Waiting:  d.waiting,

		Isolation: isolation, Claim: "CALL fence.enter(%v, %v, %v); ", Commit: "COMMIT", Backslashes: true, Schema: "fence.",
		Maintenance: begin + maintain + "%sCOMMIT", CountsPerUpdate: 1,
		Objects: `SELECT (SELECT COUNT(*) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'fence') +
			(SELECT COUNT(*) FROM mysql.user WHERE User = 'fence_owner') + (SELECT COUNT(*) FROM mysql.procs_priv WHERE Db = 'fence') +
			(SELECT COUNT(*) FROM mysql.tables_priv WHERE User = 'fence_owner')`,
		ProbeObjects: `SELECT (SELECT COUNT(*) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'fence_verify') +
			(SELECT COUNT(*) FROM fence.protected WHERE table_schema = 'fence_verify') +
			(SELECT COUNT(*) FROM fence.exemptions WHERE table_schema = 'fence_verify')`,
		TraceObjects: `SELECT (SELECT COUNT(*) FROM information_schema.TRIGGERS WHERE TRIGGER_NAME LIKE 'fence_trace%') +
			(SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_NAME LIKE 'fence_trace%')`,
		TraceLog:          "fence_trace_log",
		PruneHasWaited:    "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'UPDATE fence.settings%' AND TIME >= 3",
		LoseMarks:         []string{"DROP TABLE fence.high_water", "DROP DATABASE fence"},
		LoseUpdateTrigger: "DROP TRIGGER fence_%s_update; DROP TRIGGER fence_%[1]s_updated",
		SilentCascades:    true,
		Effects: map[string][]string{
			"INSERT INTO jobs (id) VALUES (1) ON DUPLICATE KEY UPDATE state = 1": {"insert", "update"},
			"INSERT INTO jobs (id) VALUES (2) ON DUPLICATE KEY UPDATE state = 1": {"insert"},
			"REPLACE INTO jobs VALUES (1, 1, 1)":                                 {"insert", "delete"},
			"REPLACE INTO jobs VALUES (2, 1, 1)":                                 {"insert"},
			"UPDATE IGNORE jobs SET state = 1":                                   {"update"},
			"DELETE IGNORE FROM jobs":                                            {"delete"},
		},
		Shop: contract.Shop{
			Schema: shopSchema, NewInvoice: newInvoice,
			Migrate: `ALTER TABLE invoices MODIFY id BIGINT AUTO_INCREMENT, MODIFY amount BIGINT, ADD reference VARCHAR(36) DEFAULT 'none';
				ALTER TABLE invoice_lines MODIFY invoice_id BIGINT NOT NULL`,
			Late: []string{
				"UPDATE IGNORE invoices SET amount = NULL WHERE id = 1",
				"INSERT IGNORE INTO invoice_lines (invoice_id) VALUES (1)",
				"INSERT INTO invoices (id) VALUES (1) ON DUPLICATE KEY UPDATE status = 'draft'",
				"INSERT INTO invoices (id) VALUES (3) ON DUPLICATE KEY UPDATE status = 'paid'",
				"REPLACE INTO invoices (id) VALUES (1)",
				"REPLACE INTO invoice_lines VALUES (1, 99)",
			},
		},
	}
}
