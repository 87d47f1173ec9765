package sqlite

import (
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
)

// guarded is a table with its guard.
type guarded struct {
	name, resource string
	key            []string // the columns that identify a row
	mode           fence.Mode
	Exemptions
}

// rowid is the key of every table except those WITHOUT ROWID.
const rowid = "_rowid_"

// hasMarkSuffix ends a trigger's error message, to explain why an inserted row needs a token despite --allow-insert.
// Triggers from before v0.4.0 lack it, and are still valid.
const hasMarkSuffix = "; its name has a mark in fence_high_water, or is null"

// triggers returns the table's triggers. BEFORE triggers check the old row, and stop the statement before it has
// changed anything. AFTER triggers check the final row, including the effects of defaults and other triggers.
//
// The expression that gives a row's resource name (g.resource) is evaluated on the stored row in a subquery, so that
// its identifiers can refer only to columns.
//
// exempt names the triggers that the table must not have, because their operation needs no token.
func (g guarded) triggers() (all []object, exempt []string) {
	row := func(version, condition, cause string) string {
		var same []string
		for _, k := range g.key {
			if k != rowid {
				k = quote(k)
			}
			same = append(same, k+" = "+version+"."+k)
		}
		const message = "TF002 fence: this transaction has shown no current token of the row's resource"
		return g.rejectIf(message+cause, fmt.Sprintf(`
    FROM (SELECT (SELECT CAST((%s
      ) AS TEXT) FROM %s WHERE %s) AS resource) AS r
   WHERE NOT EXISTS (SELECT 1 FROM fence_claim AS c, fence_high_water AS h
                      WHERE c.resource COLLATE BINARY = r.resource`+
			` AND h.resource = c.resource AND h.token = c.token)%s`,
			g.resource, quote(g.name), strings.Join(same, " AND "), condition))
	}
	anyClaim := g.rejectIf("TF002 fence: this transaction has shown no token",
		" WHERE NOT EXISTS (SELECT 1 FROM fence_claim)")
	setting := " WHERE (SELECT recursive_triggers FROM pragma_recursive_triggers) IS NOT 1"
	// In report mode, omit the test that the transaction has presented any token. The check of each row already counts
	// a write without a token, which would otherwise be counted twice.
	if g.mode == fence.Report {
		anyClaim = ""
	}
	if len(g.Operations) > 0 || g.mode == fence.Report && len(g.Columns) == 0 && !g.AllowInsert {
		setting += " AND EXISTS (SELECT 1 FROM fence_claim)"
	}
	replaced := g.rejectIf("TF005 fence: PRAGMA recursive_triggers must be ON", setting)
	changed, claimed, cause := "", "", ""
	if len(g.Columns) > 0 {
		changed = "\n     AND (" + g.changed() + ")"
	}
	if g.AllowInsert {
		anyClaim, cause = "", hasMarkSuffix
		claimed = `
     AND (r.resource IS NULL OR EXISTS (SELECT 1 FROM fence_high_water WHERE resource COLLATE BINARY = r.resource))`
	}
	when := ""
	if len(g.Maintainers) > 0 {
		when = "\nWHEN NOT EXISTS (SELECT 1 FROM fence_maintenance WHERE role IN (" + literals(g.Maintainers, ", ") + "))"
	}
	for _, t := range []struct{ name, operation, event, body string }{
		{"insert", sqlguard.Insert, "BEFORE INSERT", anyClaim + replaced},
		{"inserted", sqlguard.Insert, "AFTER INSERT", row("NEW", claimed, cause)},
		{"update", sqlguard.Update, "BEFORE UPDATE", replaced + row("OLD", changed, "")},
		{"updated", sqlguard.Update, "AFTER UPDATE", row("NEW", changed, "")},
		{"delete", sqlguard.Delete, "BEFORE DELETE", row("OLD", "", "")},
	} {
		name := "fence_" + g.name + "_" + t.name
		if !sqlguard.Guards(g.Operations, t.operation) {
			exempt = append(exempt, name)
			continue
		}
		all = append(all, object{"TRIGGER", name,
			fmt.Sprintf("CREATE TRIGGER %s %s ON %s%s BEGIN%s\nEND", quote(name), t.event, quote(g.name), when, t.body)})
	}
	return all, exempt
}

// changed returns the condition under which an UPDATE needs a token: it changes the value of a guarded
// column, or the resource name.
func (g guarded) changed() string {
	var tests []string
	columns := g.Columns
	if before, after := bind(g.resource, "OLD"), bind(g.resource, "NEW"); before.compares {
		// The resource expression contains a comparison. In a trigger, OLD.x and NEW.x lack the column's type affinity,
		// so the comparison could have a different result than on the stored row. Instead of comparing the old and the
		// new resource name, require a token if any column that the expression reads has changed.
		columns = slices.Concat(columns, before.columns)
	} else {
		tests = append(tests, "CAST(("+before.sql+"\n) AS TEXT) COLLATE BINARY IS NOT CAST(("+
			after.sql+"\n) AS TEXT)")
	}
	for _, c := range columns {
		tests = append(tests, "OLD."+quote(c)+" COLLATE BINARY IS NOT NEW."+quote(c))
	}
	return strings.Join(tests, "\n       OR ")
}

// countPrefix begins the statements with which a trigger in report mode counts a write instead of rejecting it. Other
// queries look for it in a trigger's text, to tell the mode.
const countPrefix = "UPDATE fence_report SET "

// rejectIf returns a statement that rejects the change if query has a row. In report mode it counts the change.
func (g guarded) rejectIf(message, query string) string {
	if g.mode != fence.Report {
		return fmt.Sprintf("\n  SELECT RAISE(ABORT, %s)%s;", literal(message), query)
	}
	return fmt.Sprintf(`
  %scounted = counted + 1, first_at = coalesce(first_at, strftime('%%Y-%%m-%%dT%%H:%%M:%%fZ', 'now')),`+
		` last_at = strftime('%%Y-%%m-%%dT%%H:%%M:%%fZ', 'now')
   WHERE name = %s AND EXISTS (SELECT 1%s);`, countPrefix, literal(g.name), query)
}
