package sqlite

import (
	"context"
	"database/sql"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
)

// stored returns the options of a table's earlier installation. If the table has been renamed since, stored finds that
// installation by the table's triggers, which keep their old names.
func stored(ctx context.Context, tx *sql.Tx, table string) (s sqlguard.Stored, err error) {
	if exists, err := hasTable(ctx, tx, "fence_protected"); !exists {
		return s, err
	}
	var name string
	err = tx.QueryRowContext(ctx, `SELECT name, resource FROM fence_protected AS p
		WHERE name = ?1 OR EXISTS (`+triggersOfEntry+` AND s.tbl_name = ?1 COLLATE NOCASE)
		ORDER BY name = ?1 DESC LIMIT 1`, table).Scan(&name, &s.Resource)
	if err == sql.ErrNoRows {
		return s, nil
	} else if err != nil {
		return s, err
	}
	if s.Mode, err = modeOf(ctx, tx, name); err != nil {
		return s, err
	}
	e, err := loadExemptions(ctx, tx, name)
	s.Found, s.Columns, s.AllowInsert, s.Maintainers, s.Operations = true, e.Columns, e.AllowInsert, e.Maintainers, e.Operations
	return s, err
}

// modeOf returns whether the guard of the named table rejects writes without a token (enforce), or only counts them
// (report). name is as listed in fence_protected.
func modeOf(ctx context.Context, tx *sql.Tx, name string) (mode fence.Mode, err error) {
	recorded, err := hasTable(ctx, tx, "fence_watched") // guards before v0.17.0 have no fence_watched
	if err != nil {
		return mode, err
	}
	err = tx.QueryRowContext(ctx, "SELECT iif(EXISTS ("+reportingSQL(name, recorded)+"), 'report', 'enforce')").Scan(&mode)
	return mode, err
}

// reportingSQL returns a query that finds a row if the named table's guard is in report mode, in which it only counts
// writes without a token. name is as listed in fence_protected. The query reads the mode from the text of the table's
// triggers. Without triggers it uses the table fence_watched, if recorded says that fence_watched exists.
func reportingSQL(name string, recorded bool) string {
	otherwise := "0"
	if recorded {
		otherwise = "NOT " + enforces
	}
	return "SELECT 1 FROM fence_protected AS p WHERE name = " + literal(name) + " AND coalesce((SELECT max(instr(sql, " +
		literal(countPrefix) + ")) FROM sqlite_master WHERE name IN (" + triggersOfEntry + ")), " + otherwise + ")"
}

// renamedReportingSQL returns a query that finds a row if table has triggers that only count writes without a token
// (report mode). It finds those triggers even if the table has been renamed since they were installed.
func renamedReportingSQL(table string) string {
	return "SELECT 1 FROM sqlite_master WHERE type = 'trigger' AND tbl_name = " + literal(table) +
		" COLLATE NOCASE AND instr(sql, " + literal(countPrefix) + ")"
}

// refusals returns SQL that stops an installation script from resetting an option that the user wants to keep. keep is
// the set of those options. The SQL fails if the table's guard has stored a value other than the default for any of
// them.
func refusals(table string, keep fence.Keep) (script string) {
	exempts := func(kind string) string {
		return "SELECT 1 FROM fence_exemptions WHERE name = " + literal(table) + " AND kind = " + literal(kind)
	}
	for _, r := range sqlguard.Refusals(keep, map[fence.Keep]string{
		fence.KeepMode:        reportingSQL(table, true) + " UNION ALL " + renamedReportingSQL(table),
		fence.KeepOperations:  exempts("operation"),
		fence.KeepColumns:     exempts("column"),
		fence.KeepAllowInsert: exempts("insert"),
		fence.KeepMaintainers: exempts("maintainer"),
	}) {
		script += refuseIfAny(r.Message, r.Query)
	}
	return script
}
