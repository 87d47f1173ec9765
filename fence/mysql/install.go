package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// Install guards a table, or installs a cooperative guard. Call it again to upgrade or repair the guard, or to change its
// options; marks are kept. While one of the guard's procedures is being replaced, writes that use it fail.
//
// An invalid option is a *lease.Error that names the field. Install returns fence.ErrBusy if open transactions
// do not finish within LockTimeout. DDL commits implicitly, so after a failure Install removes what it added.
// If anything remains, the error has a Hint method that says what.
func Install(ctx context.Context, db *sql.DB, o InstallOptions) (Inspection, error) {
	if err := o.check(); err != nil {
		return Inspection{}, err
	}
	var g guarded
	var samples []string
	var replaced []table
	var earlier, now sqlguard.Stored
	err := change(ctx, db, o.LockTimeout, func(conn *sql.Conn) (err error) {
		if err := run(ctx, conn, lockInstallers); err != nil {
			return err
		}
		if err := cmp.Or(checkPrivileges(ctx, conn), installable(ctx, conn)); err != nil {
			return err
		}
		if earlier, err = o.stored(ctx, conn); err != nil {
			return err
		}
		if err := earlier.Apply((*fence.TableOptions)(&o)); err != nil {
			return err
		}
		// Configure the session again, because Apply may have replaced o.LockTimeout with the earlier installation's
		// value.
		if err := run(ctx, conn, settings(o.LockTimeout)...); err != nil {
			return err
		}
		if g, err = preflight(ctx, conn, o); err != nil {
			return err
		}
		before, err := takeInventory(ctx, conn, g.table)
		if err != nil {
			return err
		}
		if replaced, err = g.install(ctx, conn, o); err == nil && !o.Cooperative {
			samples, err = sqlrows.Texts(ctx, conn,
				"SELECT IFNULL(CAST(("+g.resource+"\n) AS CHAR), '') FROM "+g.qualify(g.name)+notAView+" LIMIT 3")
		}
		if err != nil {
			return before.restore(ctx, conn, explain(err))
		}
		now = sqlguard.Stored{TableOptions: fence.TableOptions(o)}
		now.Writers = nil // the guard does not store a table's writers
		return nil
	})
	if err != nil {
		return Inspection{}, earlier.Explain(o.Keep, err)
	}
	report, err := verify(ctx, db, g.schema)
	report.Reconfiguration = earlier.Compare(now, o.Keep)
	if !o.Cooperative {
		report.Installed, report.Samples = g.String(), samples
	}
	for _, t := range replaced {
		if !slices.ContainsFunc(report.Tables, func(listed Table) bool { return listed.Name == t.String() }) {
			report.Findings = append(report.Findings, sqlguard.Replaced(t.String(), g.String()))
		}
	}
	return report, addHint(err, "the guard of "+g.String()+" is installed, but could not be inspected")
}

// preflight checks, without changing the server, that the options suit it.
func preflight(ctx context.Context, conn *sql.Conn, o InstallOptions) (g guarded, err error) {
	if o.Cooperative {
		t, err := findCooperative(ctx, conn)
		if err != nil {
			return g, err
		}
		why, err := unfitServer(ctx, conn)
		if why != "" {
			err = lease.BadRequest("target", "the server cannot be guarded: %s", why)
		}
		return o.guarded(t), err
	}
	t, err := find(ctx, conn, o.Table)
	if err != nil {
		return g, err
	}
	g = o.guarded(t)
	why, err := unfit(ctx, conn, g)
	if why != "" {
		err = lease.BadRequest("table", "%s cannot be guarded: %s", t.name, why)
	}
	if strings.HasPrefix(why, "its foreign key") {
		err = hint.With(err, "use RESTRICT, or exempt the key's action: pass --operations without delete for ON DELETE "+
			"CASCADE, and for other actions --operations without update, or --columns without the key's columns; "+
			"--cooperative allows any key, but checks only transactions that present a token")
	}
	if err != nil {
		return g, err
	}
	if why, err = sessionDependentColumn(ctx, conn, t, o.Resource); why != "" {
		err = lease.BadRequest("resource", "must not read %s", why)
	}
	return g, err
}

// checkPrivileges checks the global privileges that managed services often withhold. It reads SHOW GRANTS
// because information_schema omits privileges that come from roles.
func checkPrivileges(ctx context.Context, q sqlrows.Querier) error {
	lines, err := sqlrows.Texts(ctx, q, "SHOW GRANTS")
	if err != nil {
		return err
	}
	var have grant
	for _, line := range lines {
		if list, _, global := strings.Cut(strings.TrimPrefix(line, "GRANT "), " ON *.* TO "); global {
			have.privileges = append(have.privileges, strings.Split(strings.ReplaceAll(list, ", ", ","), ",")...)
		}
	}
	var missing []string
	if len(have.may("ALL PRIVILEGES", "SUPER", "SET USER", "SET_USER_ID", "SET_ANY_DEFINER")) == 0 {
		missing, err = sqlrows.Texts(ctx, q, `SELECT CASE WHEN VERSION() LIKE '%MariaDB%' THEN 'SET USER'
			WHEN VERSION() REGEXP '^8[.][01][.]' THEN 'SET_USER_ID' ELSE 'SET_ANY_DEFINER' END`)
	}
	if len(have.may("ALL PRIVILEGES", "CREATE USER")) == 0 {
		missing = append(missing, "CREATE USER")
	}
	if err != nil || len(missing) == 0 {
		return err
	}
	list := strings.Join(missing, ", ")
	return hint.With(fmt.Errorf("missing privilege: %s", list),
		"ask an administrator to grant %s ON *.*, or to run the output of --print", list)
}

// installable refuses a server with a newer guard, or with an unrelated database named fence.
func installable(ctx context.Context, conn *sql.Conn) error {
	there, err := sqlrows.Texts(ctx, conn, "SELECT TABLE_NAME FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'fence'")
	if err != nil || len(there) == 0 {
		return err
	}
	if !slices.Contains(there, "settings") || !slices.Contains(there, "high_water") {
		own, err := sqlrows.Texts(ctx, conn, `SELECT 1 FROM information_schema.ROUTINES
			WHERE ROUTINE_SCHEMA = 'fence' AND ROUTINE_NAME = 'check_row'`)
		if err == nil && len(own) == 0 {
			err = errors.New("the existing database fence is not this guard's")
		}
		if err != nil || !slices.Contains(there, "settings") {
			return err
		}
	}
	var have int
	if err := conn.QueryRowContext(ctx, "SELECT IFNULL(MAX(version), 0) FROM fence.settings").Scan(&have); err != nil {
		return err
	}
	if have > version {
		return tooNew(have)
	}
	return nil
}

// install creates the guard of g. If a renamed table still has triggers with the names that g needs, install drops
// those triggers, and returns that table in replaced.
func (g guarded) install(ctx context.Context, conn *sql.Conn, o InstallOptions) (replaced []table, err error) {
	writers, err := writersOf(ctx, conn, g.table, o.Writers)
	if err != nil {
		return nil, err
	}
	triggers, err := g.triggers()
	if err != nil {
		return nil, err
	}
	if replaced, err = g.dropMovedTriggers(ctx, conn); err != nil {
		return nil, err
	}
	return replaced, g.create(ctx, conn, o.LockTimeout, writers, triggers)
}

// create creates those of the guard's tables, procedures and triggers that are missing or outdated.
func (g guarded) create(ctx context.Context, conn *sql.Conn, lockTimeout time.Duration, writers []string, triggers []statement) error {
	dialect, err := dialectOf(ctx, conn)
	if err != nil {
		return err
	}
	existing, err := g.reusableObjects(ctx, conn)
	if err != nil {
		return err
	}
	// Skip the objects that exist unchanged. Recreating an object would fail the writers that use it meanwhile.
	exists := func(s statement) bool { return s.creates != nil && slices.Contains(existing, *s.creates) }
	if err := apply(ctx, conn, slices.DeleteFunc(dialect.schema(lockTimeout), exists)); err != nil {
		return err
	}
	if err := g.refuseDroppedEarlier(ctx, conn); err != nil {
		return err
	}
	all := slices.DeleteFunc(slices.Concat(dialect.watch(), g.prepare(writers)), exists)
	if err := apply(ctx, conn, append(all, g.activate(slices.DeleteFunc(triggers, exists))...)); err != nil {
		return err
	}
	// Grant the guard's account its privileges on all guarded tables again. A restored dump has every table, but not
	// that account and its privileges.
	tables, err := protected(ctx, conn)
	if err != nil {
		return err
	}
	for _, other := range slices.DeleteFunc(tables, guarded.isCooperative) {
		if err := run(ctx, conn, other.grantToOwner()); ignore(err, errNoTable) != nil {
			return err
		}
	}
	return dropUnusedMaintainers(ctx, conn)
}

// apply runs the statements of an installation. If a statement that validates an option fails, the error names that
// option.
func apply(ctx context.Context, conn *sql.Conn, statements []statement) error {
	for _, s := range statements {
		err := run(ctx, conn, s.all()...)
		switch n := errorNumber(err); {
		case s.option != "" && n > 0 && n != errLockTimeout:
			return lease.BadRequest(s.option, "%s: %v", s.requirement, err)
		case s.standIn != nil && n > 0 && explain(err) == err:
			// Creating a trigger has failed, for a reason other than a lock or a privilege. The cause is then the
			// user's resource expression, which the trigger contains.
			return lease.BadRequest("resource", "must have types only in CAST(), and no unknown columns: %v", err)
		case err != nil:
			return err
		}
	}
	return nil
}

// reusableObjects returns the guard's existing procedures and triggers, which an installation need not recreate if they
// are unchanged. It omits the table's triggers in two cases, to force their recreation: another trigger fires after
// them, or an earlier installation was interrupted.
func (t table) reusableObjects(ctx context.Context, q sqlrows.Querier) ([]object, error) {
	shared, err := objects(ctx, q, "fence")
	if err != nil {
		return nil, err
	}
	if later, err := t.laterTriggers(ctx, q); err != nil || len(later) > 0 {
		return shared, err
	}
	if standIns, err := t.standIns(ctx, q); err != nil || len(standIns) > 0 {
		return shared, err
	}
	triggers, err := objects(ctx, q, t.schema)
	return append(shared, triggers...), err
}
