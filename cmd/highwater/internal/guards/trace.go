package guards

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/highwater/highwater/cmd/highwater/internal/trace"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

// traceable is a guard whose database can be traced. The PostgreSQL, MySQL and SQLite guards implement it.
type traceable interface{ traced() trace.Database }

// Trace counts the writes with and without a token.
func (t Target) Trace(ctx context.Context, o trace.Options) (trace.Result, error) {
	if !supports[traceable](t) {
		return trace.Result{}, lease.BadRequest("TARGET", "must be postgres://…, mysql://… or sqlite:FILE to be traced")
	}
	return use(ctx, t, func(g traceable) (trace.Result, error) { return trace.Run(ctx, g.traced(), o) })
}

// PrintTrace writes the result of a trace.
func PrintTrace(w io.Writer, r trace.Result) {
	if len(r.Writes) > 0 {
		printRows(w, "TABLE\tOPERATION\tWITH TOKEN\tWITHOUT TOKEN", r.Writes, func(x trace.Write) []any {
			return []any{x.Table, x.Operation, x.WithToken, x.WithoutToken}
		})
	}
	for _, x := range r.Writes {
		if x.WithoutToken == 0 {
			continue
		}
		line := "no token: " + x.Operation + " on " + x.Table
		if len(x.Roles) > 0 {
			line += " by " + strings.Join(x.Roles, ", ")
		}
		if x.Statement != "" {
			line += ": " + strings.Join(strings.Fields(x.Statement), " ")
		}
		fmt.Fprintln(w, printable.Line(line))
	}
	if len(r.Ignored) > 0 {
		fmt.Fprintln(w, "ignored:", printable.Line(strings.Join(r.Ignored, ", ")))
	}
	for _, cause := range r.Causes {
		fmt.Fprintln(w, "inconclusive:", printable.Line(cause))
	}
	switch r.Verdict {
	case trace.Fenced:
		fmt.Fprintln(w, "every write had a token; this covers only what ran, and not whether each token was for the right rows")
		fmt.Fprintln(w, "also trace a run that loses its lease; see docs/develop/jobs.md#a-run-that-loses-its-lease")
	case trace.Unfenced:
		fmt.Fprintln(w, "NOT FENCED: a holder that has lost its lease can still make the writes without a token; see docs/develop/jobs.md")
	}
}
