package sqlguard

import (
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/finding"
	"github.com/highwater/highwater/internal/shell"
)

// Unguarded reports a table that has lost triggers, with the command that restores them. argument names it there.
func Unguarded(table, argument, resource string) fence.Finding {
	return finding.New(fence.Broken, fence.KindUnguarded, table, "it has lost triggers, as a rebuilt or replaced table does; "+
		"run highwater fence install TARGET --table "+shell.Quote(argument)+" --resource "+quoteSQL(resource))
}

// quoteSQL prefers double quotes, in which an expression's string literals stay readable.
func quoteSQL(expression string) string {
	if strings.Contains(expression, "'") && !strings.ContainsAny(expression, "\"$`\\!") {
		return `"` + expression + `"`
	}
	return shell.Quote(expression)
}

// Unwatched reports a guard that an earlier release has installed without the check for lost triggers.
func Unwatched(subject string) fence.Finding {
	return finding.Warning(subject, "writers would not notice a table that loses its triggers; reinstall")
}
