package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// Table is one guarded table.
type Table struct {
	Name     string     `json:"name"`
	Resource string     `json:"resource"`
	Mode     fence.Mode `json:"mode"`
	// Exemptions is nil if the table has none.
	*Exemptions
}

// Inspection describes the guards of a server.
type Inspection struct {
	Version  int             `json:"version"`
	Level    fence.Level     `json:"level"`
	Findings []fence.Finding `json:"findings"`
	Tables   []Table         `json:"tables"`
	// Writers are the accounts and roles that may call fence.enter, but for
	// administrators.
	Writers []string `json:"writers"`
	// Evict says whether a new token can end the session of a stalled holder.
	Evict bool `json:"evict"`

	// Installed and Samples are set by Install: the table's full name, and the
	// resource names of up to three of its rows; an empty one stands for null, a row
	// that nobody can write.
	Installed string   `json:"installed,omitempty"`
	Samples   []string `json:"samples,omitempty"`
}

// Verify checks, without writing, that the guard is intact, and reports who could bypass it. It needs an
// administrator's privileges to see those of other accounts.
func Verify(ctx context.Context, db *sql.DB) (Inspection, error) {
	report := Inspection{Tables: []Table{}, Writers: []string{}}
	err := onSession(ctx, db, DefaultLockTimeout, func(conn *sql.Conn) error {
		if err := run(ctx, conn, alone); err != nil {
			return err
		}
		if err := installed(ctx, conn); err != nil {
			return err
		}
		v := &inspection{ctx: ctx, conn: conn, to: &report}
		for _, step := range []func() error{v.guard, v.lostMarks, v.eviction, v.tables, v.sharedNames, v.accounts, v.server} {
			if err := step(); err != nil {
				return err
			}
		}
		return nil
	})
	report.Level = fence.LevelOf(fence.LevelEnforced, report.Findings)
	return report, err
}

type inspection struct {
	ctx    context.Context
	conn   *sql.Conn
	to     *Inspection
	guards []guarded
}

func (v *inspection) find(effect fence.Effect, subject, format string, args ...any) {
	v.to.Findings = append(v.to.Findings, fence.Finding{Effect: effect, Subject: subject, Text: fmt.Sprintf(format,
		args...)})
}

// guard looks at the guard's own database.
func (v *inspection) guard() error {
	var lockTimeout int
	switch err := v.conn.QueryRowContext(v.ctx,
		"SELECT version, lock_timeout FROM fence.settings").Scan(&v.to.Version, &lockTimeout); {
	case err == sql.ErrNoRows:
		v.find(fence.Broken, "fence.settings", "its row is missing; reinstall")
	case err != nil:
		return err
	case v.to.Version > version:
		return tooNew(v.to.Version)
	}
	engines, err := sqlrows.Texts(v.ctx, v.conn, "SELECT CONCAT(TABLE_NAME, ' ', IFNULL(ENGINE, '')) "+
		"FROM information_schema.TABLES WHERE TABLE_SCHEMA = 'fence'")
	if err != nil {
		return err
	}
	tables := []string{"high_water", "protected", "report", "settings"}
	installed := cmp.Or(v.to.Version, version)
	if installed >= 2 {
		tables = append(tables, "exemptions", "maintenance_log")
	}
	if installed >= 3 {
		tables = append(tables, "evictions", "lost", "no_evict", "resets", "slots")
	}
	for _, name := range tables {
		if !slices.Contains(engines, name+" InnoDB") {
			v.find(fence.Broken, "fence."+name, "the table is missing, or its engine is not InnoDB")
		}
	}
	dialect, err := dialectOf(v.ctx, v.conn)
	if err != nil {
		return err
	}
	have, err := objects(v.ctx, v.conn, "fence")
	if err != nil {
		return err
	}
	v.compare(have, dialect.expected(installed, time.Duration(lockTimeout)*time.Second, have))
	text, err := sqlrows.Texts(v.ctx, v.conn, "SHOW CREATE USER 'fence_owner'@'localhost'")
	switch {
	case number(err) == 1133 || number(err) == 1396: // no such account, as MariaDB and as MySQL say
		v.find(fence.Note, owner, "the account is missing, so every guarded write is rejected; reinstall")
	case err != nil:
		return err
	case !strings.Contains(text[0], "ACCOUNT LOCK"):
		v.find(fence.Weakens, owner, "the account is not locked, and owns the marks")
	}
	return nil
}

// compare finds procedures and triggers that are missing or changed, and triggers
// that stand on the guard's own tables.
func (v *inspection) compare(have, want []object) {
	for _, o := range want {
		if slices.Contains(have, o) {
			continue
		}
		how := "is missing"
		if slices.ContainsFunc(have, func(p object) bool { return p.kind == o.kind && p.name == o.name }) {
			how = "was modified"
		}
		v.find(fence.Broken, o.schema+"."+o.name, "the %s %s; reinstall", strings.ToLower(o.kind), how)
	}
	for _, o := range have {
		if o.schema == "fence" && o.kind == "TRIGGER" && !slices.ContainsFunc(want,
			func(p object) bool { return p.name == o.name }) {
			v.find(fence.Broken, "fence."+o.name, "unexpected trigger on the guard's tables")
		}
	}
}

func protected(ctx context.Context, q sqlrows.Querier) ([]guarded, error) {
	all, err := sqlrows.Collect(ctx, q, func(g *guarded) []any { return []any{&g.schema, &g.name, &g.resource, &g.mode} }, `
		SELECT table_schema, table_name, resource, IF(EXISTS (SELECT 1 FROM information_schema.TRIGGERS t
		       WHERE t.EVENT_OBJECT_SCHEMA = p.table_schema AND t.EVENT_OBJECT_TABLE = p.table_name
			AND INSTR(t.ACTION_STATEMENT, ?) > 0), 'report', 'enforce')
		  FROM fence.protected p ORDER BY table_schema, table_name`, "CALL "+reportRow)
	for i := range all {
		if err := all[i].loadExemptions(ctx, q); err != nil {
			return nil, err
		}
	}
	return all, err
}

// tables looks at what is guarded.
func (v *inspection) tables() (err error) {
	if v.guards, err = protected(v.ctx, v.conn); err != nil {
		return err
	}
	if err := v.skipDropped(); err != nil {
		return err
	}
	if len(v.guards) == 0 {
		v.find(fence.Broken, "guard", "no table is guarded")
	}
	for _, g := range v.guards {
		if err := v.options(g); err != nil {
			return err
		}
		if err := v.table(g); err != nil {
			return err
		}
	}
	return nil
}

// options reports a table's mode and exemptions.
func (v *inspection) options(g guarded) (err error) {
	if g.mode == fence.Report {
		v.find(fence.Broken, g.String(), "the mode is report: late writes are counted, not rejected")
	}
	if len(g.Maintainers) > 0 {
		// Report who has the privilege now. A restored dump, for example, has no grants.
		if g.Maintainers, err = grantees(v.ctx, v.conn, g.maintainedBy()); err != nil {
			return err
		}
		if len(g.Maintainers) == 0 {
			v.find(fence.Note, g.String(), "its maintainers have lost their privilege; reinstall")
		}
	}
	t := Table{Name: g.String(), Resource: g.resource, Mode: g.mode}
	for _, text := range g.describe() {
		t.Exemptions = &g.Exemptions
		v.find(fence.Note, g.String(), "exemption: %s", text)
	}
	v.to.Tables = append(v.to.Tables, t)
	return nil
}

// table checks that a table can still be guarded, and has its triggers.
func (v *inspection) table(g guarded) error {
	_, fails := sqlrows.Texts(v.ctx, v.conn, "SELECT ("+g.resource+"\n) FROM "+g.in(g.name)+ofTable+" LIMIT 0")
	if number(fails) == errNoTable {
		v.find(fence.Broken, g.String(), "there is no such table; if it was renamed, install under its new name; "+
			"then run %s", g.uninstallCommand())
		return nil
	}
	why, err := unfit(v.ctx, v.conn, g)
	if err != nil {
		return err
	}
	if why != "" {
		v.find(fence.Broken, g.String(), "%s", why)
	} else if number(fails) != 0 {
		v.find(fence.Note, g.String(), "its expression fails, and so does every write; reinstall (%v)", fails)
	} else if err := run(v.ctx, v.conn, g.selectColumns()); number(err) != 0 {
		v.find(fence.Broken, g.String(), "a guarded column is missing, so updates fail; reinstall (%v)", err)
	} else if name, err := g.movedColumn(v.ctx, v.conn); err != nil {
		v.find(fence.Note, g.String(), "its column order could not be checked (%v)", err)
	} else if name != "" {
		v.find(fence.Broken, g.String(), "column %s was moved or replaced, so every update needs a token; reinstall", name)
	}
	triggers, err := g.triggers()
	if err != nil {
		v.find(fence.Broken, g.String(), "its expression is invalid; reinstall with another (%v)", err)
		return nil
	}
	if why, err = unsteady(v.ctx, v.conn, g.table, g.resource); err != nil {
		return err
	}
	if why != "" {
		v.find(fence.Broken, g.String(), "its expression reads %s", why)
	}
	covers, err := g.covers(v.ctx, v.conn)
	if err != nil {
		return err
	}
	if len(covers) > 0 {
		v.find(fence.Note, g.String(), "an installation was interrupted, so old and new options may both apply; reinstall")
	}
	later, err := g.later(v.ctx, v.conn)
	if err != nil {
		return err
	}
	for _, name := range later {
		v.find(fence.Note, g.String(), "the trigger %s fires after the guard's; reinstall if it changes the row", name)
	}
	var want []object
	for _, s := range triggers {
		want = append(want, *s.made)
	}
	have, err := objects(v.ctx, v.conn, g.schema)
	if err == nil {
		v.compare(have, want)
	}
	return err
}

// server looks at settings.
func (v *inspection) server() error {
	var flush int
	if err := v.conn.QueryRowContext(v.ctx, "SELECT @@innodb_flush_log_at_trx_commit").Scan(&flush); err != nil {
		return err
	}
	// The nodes of such a cluster know nothing of each other's locks.
	var name, value string
	err := v.conn.QueryRowContext(v.ctx, `SHOW GLOBAL VARIABLES
		WHERE Variable_name = 'wsrep_on' AND Value = 'ON'
		   OR Variable_name = 'group_replication_single_primary_mode' AND Value = 'OFF'`).Scan(&name, &value)
	if err == nil {
		v.find(fence.Weakens, "server", "%s is %s: nodes do not share locks, so all writers must use one node", name, value)
	} else if err != sql.ErrNoRows {
		return err
	}
	var binlog bool
	if err := v.conn.QueryRowContext(v.ctx, "SELECT @@log_bin AND @@sync_binlog <> 1").Scan(&binlog); err != nil {
		return err
	}
	if binlog { // which a restart goes by: what is not there is rolled back
		v.find(fence.Note, "server", "sync_binlog is not 1: a host crash can lose recent writes and their marks")
	}
	if flush != 1 {
		v.find(fence.Note, "server",
			"innodb_flush_log_at_trx_commit is %d: a host crash can lose recent writes and their marks", flush)
	}
	return nil
}
