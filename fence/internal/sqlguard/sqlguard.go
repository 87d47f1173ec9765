// Package sqlguard holds the validation and the logic that the installers of the SQL guards share.
package sqlguard

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/lease"
)

// CheckOptions validates the options that mean the same in every database, fills in the default mode, and normalizes
// the operations.
func CheckOptions(o *fence.TableOptions) error {
	switch {
	case o.Evict && o.NoEvict:
		return lease.BadRequest("evict", "cannot be combined with no-evict")
	case o.Cooperative:
		return checkCooperative(o)
	case o.Table == "":
		return lease.BadRequest("table", "must name the table to guard, unless you give --cooperative")
	case strings.TrimSpace(o.Resource) == "":
		return lease.BadRequest("resource", "must be an SQL expression for the lease name, such as 'invoices/' || id")
	}
	return cmp.Or(
		checkTexts("table", o.Table), checkTexts("resource", o.Resource), checkTexts("writer", o.Writers...),
		checkTexts("columns", o.Columns...), checkTexts("maintainer", o.Maintainers...),
		checkOperations(o), o.Mode.Check())
}

// CheckUninstall validates the options of an uninstallation script from PlanUninstall.
func CheckUninstall(o fence.UninstallScript) error {
	switch {
	case o.Table != "":
		return checkTexts("table", o.Table)
	case o.Cooperative:
		return nil
	}
	return lease.BadRequest("table", "is required, unless you give --cooperative")
}

func checkTexts(field string, texts ...string) error {
	if slices.Contains(texts, "") {
		return lease.BadRequest(field, "must not contain an empty name")
	}
	if strings.ContainsRune(strings.Join(texts, ""), 0) {
		return lease.BadRequest(field, "must not contain a NUL character")
	}
	return nil
}

// CheckRaise validates the arguments of a raise. An empty resource stands for all.
func CheckRaise(resource string, to lease.Token) error {
	if err := lease.CheckToken("to", to); err != nil || resource == "" {
		return err
	}
	return lease.CheckName("resource", resource)
}

// ReportMode returns the finding about a table in report mode.
func ReportMode(table string) fence.Finding {
	return fence.Finding{
		Effect: fence.Broken, Kind: fence.KindReportMode, Subject: table,
		Text: "the mode is report: writes without a token are counted but allowed; a stale token is still rejected",
	}
}

// Describe returns one sentence for each exemption. condition is appended to the sentences about updates and inserts.
func Describe(e fence.Exemptions, condition string) (all []string) {
	if len(e.Operations) > 0 {
		all = append(all, DescribeOperations(e.Operations))
	}
	if len(e.Columns) > 0 {
		all = append(all, "an UPDATE needs a token only to change "+strings.Join(e.Columns, ", ")+
			" or the resource name"+condition)
	}
	if e.AllowInsert {
		all = append(all, "an INSERT needs no token until its resource is claimed"+condition)
	}
	if len(e.Maintainers) > 0 {
		all = append(all, strings.Join(e.Maintainers, ", ")+" may write without tokens during maintenance")
	}
	return all
}

// Lower lowers each mark of r that still has the listed token. It returns the marks that it has lowered, and the
// highest of their old tokens.
//
// minimum and named are UPDATE statements, for the minimum mark and for a resource's mark. Both take the new and the
// old token as parameters, and named also takes the resource.
func Lower(ctx context.Context, tx *sql.Tx, r fence.Reset, minimum, named string) (
	lowered []fence.NamedMark, highest int64, err error,
) {
	for _, m := range r.Marks {
		query, args := minimum, []any{int64(r.To), int64(m.Token)}
		if m.Resource != "" {
			query, args = named, append(args, m.Resource)
		}
		n, err := sqlrows.Affected(tx.ExecContext(ctx, query, args...))
		if err != nil {
			return nil, 0, err
		}
		if n > 0 {
			lowered, highest = append(lowered, m), max(highest, int64(m.Token))
		}
	}
	return lowered, highest, nil
}
