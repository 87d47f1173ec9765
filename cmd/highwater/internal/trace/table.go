package trace

import (
	"fmt"
	"strings"

	"github.com/highwater/highwater/lease"
)

// table is one of the application's tables.
type table struct {
	name         string   // the name that the result shows
	schema, bare string   // the schema and the table's own name, without quotes
	ancestors    []string // the tables that it is a partition of or inherits from, the topmost first
	obstacle     string   // why the table cannot be watched, or ""
	triggers     string   // identifies the trace's triggers on the table; empty if it has none
	storage      string   // the table's storage IDs, whose change reveals a TRUNCATE that fired no trigger
}

// root returns the name of the topmost table that t is a partition of or inherits from, or else t's own name. That is
// the name that the application knows, such as the hypertable of a TimescaleDB chunk.
func (t table) root() string {
	if len(t.ancestors) > 0 {
		return t.ancestors[0]
	}
	return t.name
}

// Tables returns a number of tables with its noun.
func Tables(n int) string {
	if n == 1 {
		return "1 table"
	}
	return fmt.Sprintf("%d tables", n)
}

// resolve returns the name of the one table that each argument of --ignore stands for. The schema, quotes and case may
// be left out if that is unambiguous.
func resolve(arguments []string, all []table) (names []string, err error) {
	for _, argument := range arguments {
		found := matching(all, func(name string) bool { return name == argument })
		if len(found) == 0 {
			plain := strings.NewReplacer(`"`, "", "`", "").Replace(strings.TrimSpace(argument))
			found = matching(all, func(name string) bool { return strings.EqualFold(name, plain) })
		}
		switch len(found) {
		case 0:
			return nil, lease.BadRequest("--ignore", "must name one table of the database, which has no %q", argument)
		case 1:
			names = append(names, found[0])
		default:
			return nil, lease.BadRequest("--ignore", "%q is ambiguous; use %s", argument, strings.Join(found, " or "))
		}
	}
	return names, nil
}

func matching(all []table, matches func(string) bool) (names []string) {
	for _, t := range all {
		if matches(t.name) || matches(t.bare) || matches(t.schema+"."+t.bare) {
			names = append(names, t.name)
		}
	}
	return names
}
