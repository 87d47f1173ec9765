package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/finding"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/printable"
)

// Install guards a table, or installs the cooperative guard, atomically. Run it again to upgrade or repair the guard,
// or to change its options; marks are kept. Without a superuser there are no event triggers, and the returned
// enforcement level says so.
//
// A table that cannot be guarded is refused with SQLSTATE TF005. If its open writers outlast LockTimeout, the error
// is fence.ErrBusy. After an error from the server nothing has changed, unless the message says otherwise.
func Install(ctx context.Context, conn *pgx.Conn, options InstallOptions) (Inspection, error) {
	if err := options.check(); err != nil {
		return Inspection{}, err
	}
	if err := CheckWritable(ctx, conn); err != nil {
		return Inspection{}, err
	}
	before, err := options.stored(ctx, conn)
	if err != nil {
		return Inspection{}, err
	}
	keep := options.Keep
	if err := before.Apply((*fence.TableOptions)(&options)); err != nil {
		return Inspection{}, before.Explain(keep, err)
	}
	// Apply has copied the stored values into options. Clear Keep, or the generated SQL would refuse to run because
	// those options are stored with values other than their defaults.
	options.Keep = 0
	lost, err := runInstaller(ctx, conn, "SET LOCAL fence.upgrades_alone = on;\n"+options.installSQL())
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == "TF000" {
		// The guard needs an upgrade, and writers hold one of the two locks that it takes. Waiting for one lock while
		// holding the other could deadlock, so upgrade in a separate transaction; see upgrade_locks.sql.
		lost, err = upgradeThenInstall(ctx, conn, options)
	}
	if err != nil {
		return Inspection{}, before.Explain(keep, err)
	}
	report, err := confirm(ctx, conn, options)
	if err == nil {
		var after sqlguard.Stored
		after, err = options.stored(ctx, conn)
		report.Reconfiguration = before.Compare(after, keep)
	}
	if err != nil {
		err = fmt.Errorf("the guard of %s is installed, but checking it failed: %w",
			cmp.Or(options.Table, "the database"), err)
	}
	for _, f := range lost.privileges {
		report.Findings = append(report.Findings, finding.Warning(printable.Line(f.Subject), printable.Line(f.Text)))
	}
	for _, table := range lost.tables {
		report.Findings = append(report.Findings, sqlguard.Replaced(printable.Line(table), printable.Line(options.Table)))
	}
	return report, hint.With(err, "run the installation again")
}

// losses lists the privileges that an installation has revoked, and the tables that it has left unguarded.
type losses struct {
	privileges []fence.Finding // a finding for each role that has lost a privilege; see revoked.sql
	tables     []string        // the tables that lost their guard because another took their name; see protect.sql
}

// runInstaller runs a script in one transaction.
func runInstaller(ctx context.Context, conn *pgx.Conn, sql string) (lost losses, err error) {
	err = transact(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Conn().PgConn().Exec(ctx, "SET LOCAL fence.replaced = '{}';\n"+sql).ReadAll(); err != nil {
			return err
		}
		return tx.QueryRow(ctx, `select pg_catalog.current_setting('fence.revoked')::pg_catalog.jsonb,
			pg_catalog.current_setting('fence.replaced')::pg_catalog.text[]`).Scan(&lost.privileges, &lost.tables)
	})
	return lost, err
}

// upgradeThenInstall upgrades the schema fence in one transaction, and guards the table in a second. Each takes only
// one lock, so that writers cannot deadlock with it. In between, the table is in the same state as the other guarded
// tables are after any upgrade.
func upgradeThenInstall(ctx context.Context, conn *pgx.Conn, options InstallOptions) (losses, error) {
	upgrade, err := runInstaller(ctx, conn, options.upgradeSQL())
	if err != nil {
		return losses{}, err
	}
	lost, err := runInstaller(ctx, conn, options.installSQL())
	if err != nil {
		done := "the guard's shared objects were upgraded"
		for _, f := range upgrade.privileges {
			done += printable.Line(fmt.Sprintf(" (role %s %s)", f.Subject, f.Text))
		}
		return losses{}, fmt.Errorf("%s, but %s is unchanged: %w", done, options.Table, err)
	}
	lost.privileges = append(upgrade.privileges, lost.privileges...)
	return lost, nil
}

// confirm returns the inspection of an installation that has just committed, with the resource names of a few rows as
// samples.
func confirm(ctx context.Context, conn *pgx.Conn, options InstallOptions) (Inspection, error) {
	if options.Cooperative {
		return Verify(ctx, conn)
	}
	if err := run(ctx, conn, options.recheckSQL()); err != nil {
		return Inspection{}, err
	}
	report, err := Verify(ctx, conn)
	if err != nil {
		return Inspection{}, err
	}
	table, err := relation(ctx, conn, options.Table)
	if err != nil {
		return Inspection{}, err
	}
	if err := conn.QueryRow(ctx, "select fence._name($1)", table).Scan(&report.Installed); err != nil {
		return Inspection{}, err
	}
	// Read the resource names of a few rows as samples. Ignore a failure, because the installer may be unable to read
	// the table.
	const sample = "select coalesce(%[2]s, '') from %[1]s fence_new limit 3"
	report.Samples, _ = rowsOf(ctx, conn.Config(), report.Installed, sample, 10*time.Second)
	return report, ctx.Err()
}

// relation returns the OID of a table that is named as in SQL, or 0.
func relation(ctx context.Context, conn *pgx.Conn, table string) (oid uint32, err error) {
	err = conn.QueryRow(ctx, "select coalesce(pg_catalog.to_regclass($1)::pg_catalog.oid, 0)", table).Scan(&oid)
	return oid, err
}
