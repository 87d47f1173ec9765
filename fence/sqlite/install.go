package sqlite

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	driver "modernc.org/sqlite"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/finding"
	"github.com/highwater/highwater/fence/internal/pragma"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/lease"
)

// InstallOptions selects the table to guard. Table and Resource are required, unless Cooperative is set.
type InstallOptions struct {
	// Table is the table's name, without quotes.
	Table string
	// Resource is an SQL expression over one row that equals the lease name: 'invoices/' || id.
	// It must be valid in an index: deterministic, and without subqueries.
	Resource string
	// Mode defaults to fence.Enforce.
	Mode fence.Mode
	// Exemptions replace those of an earlier installation. With nil, every write needs a token.
	Exemptions *Exemptions
	// NoTransaction makes Plan omit BEGIN and COMMIT. Install ignores it.
	NoTransaction bool
	// Cooperative installs only the marks and the means to present a token, and touches no table. A stale token is
	// rejected, but a write without a token is not checked. It excludes all other options except NoTransaction.
	Cooperative bool
	// Keep names the options that keep their values from the earlier installation. The command line keeps every option
	// that it is not given.
	Keep fence.Keep
}

func (o *InstallOptions) guarded() guarded {
	g := guarded{name: o.Table, resource: o.Resource, key: []string{rowid}, mode: o.Mode}
	if o.Exemptions != nil {
		g.Exemptions = *o.Exemptions
	}
	return g
}

// apply validates the options, and takes the options in Keep from an earlier installation.
func (o *InstallOptions) apply(earlier sqlguard.Stored) error {
	g := o.guarded()
	shared := fence.TableOptions{
		Table: o.Table, Resource: o.Resource, Mode: o.Mode, Cooperative: o.Cooperative, Keep: o.Keep,
		Columns: g.Columns, AllowInsert: g.AllowInsert, Maintainers: g.Maintainers, Operations: g.Operations,
	}
	if err := earlier.Apply(&shared); err != nil {
		return err
	}
	o.Mode, o.Exemptions = shared.Mode, &Exemptions{shared.Columns, shared.AllowInsert, shared.Maintainers, shared.Operations}
	return nil
}

func (o *InstallOptions) check() error {
	if err := o.apply(sqlguard.Stored{}); err != nil {
		return err
	}
	if timeZoneModifier.MatchString(o.Resource) {
		return lease.BadRequest("resource", "must not use 'localtime' or 'utc', which depend on the time zone")
	}
	if isGuardName(o.Table) || strings.HasPrefix(strings.ToLower(o.Table), "sqlite_") {
		return lease.BadRequest("table", "%s cannot be guarded: the prefixes fence_ and sqlite_ are reserved", o.Table)
	}
	return nil
}

// timeZoneModifier matches the date modifiers 'localtime' and 'utc', which would make a resource name depend on the
// time zone. SQLite's own validation of the expression misses them, because it rejects them only when it evaluates them
// on an actual date.
var timeZoneModifier = regexp.MustCompile(`(?i)'\s*(localtime|utc)\s*'`)

// resourceCheck returns SQL that fails unless the resource expression is valid. The SQL builds an index on the
// expression, because an index accepts only a deterministic expression over existing columns of one row. It also
// inserts a row, because some functions report that they are not deterministic only when they are called.
func (g guarded) resourceCheck() string {
	return fmt.Sprintf(`CREATE TEMP TABLE fence_check AS SELECT * FROM %s LIMIT 0;
CREATE INDEX temp.fence_check_resource ON fence_check ((CAST((%s
) AS TEXT)));
INSERT INTO temp.fence_check DEFAULT VALUES;
DROP TABLE temp.fence_check;
`, quote(g.name), g.resource)
}

// checkResource lets SQLite validate the resource expression. An invalid expression gives a bad-request error that
// names the option; other errors are returned unchanged.
func (g guarded) checkResource(ctx context.Context, tx *sql.Tx) error {
	const sqliteError = 1 // SQLITE_ERROR
	_, err := tx.ExecContext(ctx, g.resourceCheck())
	if e, ok := errors.AsType[*driver.Error](err); ok && e.Code()&0xff == sqliteError {
		return lease.BadRequest("resource", "must be a deterministic expression over the row: %v", err)
	}
	return err
}

// plan returns the SQL that guards a table. It runs after schemaPlan.
func (g guarded) plan() string {
	var b strings.Builder
	key, _ := json.Marshal(g.key)
	fmt.Fprintf(&b, "INSERT OR REPLACE INTO fence_protected (name, resource, key) VALUES (%s, %s, %s);\n",
		literal(g.name), literal(g.resource), literal(string(key)))
	if g.mode == fence.Report {
		fmt.Fprintf(&b, "INSERT INTO fence_report (name) SELECT %s WHERE NOT EXISTS (SELECT 1 FROM fence_report "+
			"WHERE name = %[1]s);\n", literal(g.name))
	}
	triggers, exempt := g.triggers()
	for _, name := range exempt {
		fmt.Fprintf(&b, "DROP TRIGGER IF EXISTS %s;\n", quote(name))
	}
	for _, t := range triggers {
		b.WriteString(t.plan())
	}
	return b.String()
}

// Plan returns the SQL of an installation, for use in a migration. It is one transaction unless
// NoTransaction is set. It does not support tables WITHOUT ROWID, and unlike Install it does not inspect the
// table's other triggers; run Verify afterwards.
func Plan(o InstallOptions) (string, error) {
	if err := o.check(); err != nil {
		return "", err
	}
	g := o.guarded()
	script := refuseIfAny("PRAGMA encoding is UTF-8", "SELECT 1 FROM pragma_encoding WHERE encoding <> 'UTF-8'")
	shared := lostPlan() + schemaPlan(g.Exemptions) + refuseIfAny(stillListed, droppedEarlierSQL)
	if o.Cooperative {
		script += shared + cooperativePlan
	} else {
		script += g.requirements() + shared + refusals(g.name, o.Keep) + g.store(g.name) + g.resourceCheck() + g.plan()
	}
	return inTransaction(script+watchPlan, !o.NoTransaction), nil
}

func inTransaction(script string, wanted bool) string {
	if !wanted {
		return script
	}
	return "BEGIN IMMEDIATE;\n" + script + "COMMIT;\n"
}

// requirements returns SQL that fails if the table cannot be guarded.
func (g guarded) requirements() string {
	script := refuseIfAny("no column "+rowid, // a column with that name would hide the real rowid
		"SELECT 1 FROM pragma_table_xinfo("+literal(g.name)+") WHERE name = '"+rowid+"' COLLATE NOCASE") +
		"SELECT " + rowid + " FROM " + quote(g.name) + " LIMIT 0;\n"
	if len(g.Columns) > 0 {
		script += refuseIfAny("the guarded columns exist and are not generated", g.unusableColumns())
	}
	return script
}

// refuseIfAny returns SQL that fails, naming the requirement, if query returns a row.
func refuseIfAny(requirement, query string) string {
	return fmt.Sprintf(`CREATE TEMP TABLE fence_check (n CONSTRAINT %s CHECK (n = 0));
INSERT INTO temp.fence_check SELECT EXISTS (%s);
DROP TABLE temp.fence_check;
`, quote(requirement), query)
}

// Install guards a table, or installs the cooperative guard, in one transaction. Call it again to upgrade or repair the
// guard, or to change its options; marks are kept. It returns fence.ErrBusy if another writer does not finish in time.
//
// It rejects views, virtual tables, and tables with a trigger that could skip the guard's triggers.
func Install(ctx context.Context, db *sql.DB, o InstallOptions) (Inspection, error) {
	if err := o.check(); err != nil {
		return Inspection{}, err
	}
	if o.Cooperative {
		return installCooperative(ctx, db)
	}
	var samples, replaced []string
	var g guarded
	var earlier, now sqlguard.Stored
	err := write(ctx, db, func(tx *sql.Tx) (err error) {
		if err := installable(ctx, tx); err != nil {
			return err
		}
		if earlier, err = stored(ctx, tx, o.Table); err != nil {
			return err
		}
		if err := o.apply(earlier); err != nil {
			return err
		}
		g = o.guarded()
		if g.name, g.key, err = findTable(ctx, tx, o.Table); err != nil {
			return err
		}
		if err := g.checkColumns(ctx, tx); err != nil {
			return err
		}
		if err := g.checkResource(ctx, tx); err != nil {
			return err
		}
		if err := installSchema(ctx, tx, g.Exemptions); err != nil {
			return err
		}
		if replaced, err = sqlrows.Texts(ctx, tx, replacedBy(g.name)); err != nil {
			return err
		}
		if err := unguard(ctx, tx, g.name); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, g.store(g.name)+g.plan()+watchPlan); err != nil {
			return err
		}
		if now, err = stored(ctx, tx, g.name); err != nil {
			return err
		}
		// Read the resource names of a few rows as samples. The resource expression is safe to run: it comes from the
		// file's owner, and SQLite has accepted it in an index.
		samples, err = sqlrows.Texts(ctx, tx,
			"SELECT coalesce(CAST(("+o.Resource+"\n) AS TEXT), '') FROM "+quote(g.name)+" LIMIT 3")
		return err
	})
	if err != nil {
		return Inspection{}, earlier.Explain(o.Keep, err)
	}
	report, err := confirm(ctx, db)
	report.Installed, report.Samples, report.Reconfiguration = g.name, samples, earlier.Compare(now, o.Keep)
	for _, name := range replaced {
		if !slices.ContainsFunc(report.Tables, func(listed Table) bool { return strings.EqualFold(listed.Name, name) }) {
			report.Findings = append(report.Findings, sqlguard.Replaced(name, g.name))
		}
	}
	return report, err
}

// confirm returns the inspection of an installation that has just committed. It adds a warning for each required pragma
// that the client libraries refuse to turn on, because it could change what the application's statements do. The
// application must set such a pragma itself.
func confirm(ctx context.Context, db *sql.DB) (Inspection, error) {
	report, err := Verify(ctx, db)
	if err != nil {
		return report, err
	}
	schema, err := pragma.Read(ctx, db)
	for _, name := range pragma.All {
		if refusal := schema.Refusal(name); refusal != nil {
			report.Findings = append(report.Findings,
				finding.Warning("PRAGMA "+name, "fenced blocks fail on a connection that lacks it: "+refusal.Error()))
		}
	}
	return report, err
}

// installSchema creates, upgrades or repairs the objects that all installations share.
func installSchema(ctx context.Context, tx *sql.Tx, e Exemptions) error {
	if _, err := tx.ExecContext(ctx, lostPlan()); err != nil {
		return err
	}
	// Drop all triggers on the guard's own tables before recreating them. Earlier versions gave them other names, so
	// replacing them by name would leave the old triggers behind.
	for _, own := range ownTables {
		if err := dropTriggers(ctx, tx, own); err != nil {
			return err
		}
	}
	if _, err := tx.ExecContext(ctx, schemaPlan(e)); err != nil {
		return err
	}
	dropped, err := sqlrows.Texts(ctx, tx, droppedEarlierSQL)
	if len(dropped) > 0 {
		return sqlguard.StillListed(dropped)
	}
	return err
}

// installable refuses a database with a newer guard or with unrelated fence_ tables. It also refuses UTF-16, in which a
// name's bytes differ from the lease's.
func installable(ctx context.Context, tx *sql.Tx) error {
	var encoding string
	if err := tx.QueryRowContext(ctx, "SELECT encoding FROM pragma_encoding").Scan(&encoding); err != nil {
		return err
	}
	if encoding != "UTF-8" {
		return hint.With(lease.BadRequest("target", "encoding is %s, and must be UTF-8", encoding),
			"dump the database and load it into a new file")
	}
	there, err := sqlrows.Texts(ctx, tx, "SELECT name FROM sqlite_schema WHERE type = 'table' "+
		"AND name IN ('fence_settings', 'fence_high_water', 'fence_claim')")
	if err != nil || len(there) == 0 {
		return err
	}
	if !slices.Contains(there, "fence_settings") && missing(ctx, tx) != ErrNotInstalled {
		// fence_settings is gone, but other objects of the guard remain. Allow the installation, which repairs the
		// guard.
		return nil
	}
	var have int
	if err := tx.QueryRowContext(ctx, "SELECT coalesce(max(version), 0) FROM fence_settings").Scan(&have); err != nil {
		return fmt.Errorf("the existing fence_ tables are not this guard's: %w", err)
	}
	if have > version {
		return tooNew(have)
	}
	return nil
}
