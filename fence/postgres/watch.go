package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/internal/printable"
)

// firstWatching is the first version of the guard that rejects a token if a table of its resource is gone or lacks a
// trigger. That check is in sql/watch.sql.
const firstWatching = 9

// lostGuards returns a finding for each guarded table that is gone or lacks a trigger, with the command that repairs
// it. It adds a warning if the guard is so old that writers could write to such a table without getting an error.
func lostGuards(ctx context.Context, tx pgx.Tx, report Inspection) (findings []fence.Finding, err error) {
	type entry struct {
		Name, Resource string
		Mode           fence.Mode
		Gone           bool
	}
	entries, err := collect[entry](ctx, tx, `select p.relname, p.resource, p.mode, t.oid is null
		from fence.protected p, lateral (select `+script("successor")+`) t (oid)
		where p.rel = p.root and `+script("unguarded")+` order by 1`)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		name := printable.Line(e.Name)
		if e.Gone {
			findings = append(findings, sqlguard.Gone(name, name))
		} else {
			findings = append(findings, sqlguard.Unguarded(name, name, e.Resource, e.Mode))
		}
	}
	var defended bool
	err = tx.QueryRow(ctx, "select exists (select from pg_event_trigger where evtname = 'fence_drop')").Scan(&defended)
	if report.Version < firstWatching && len(report.Tables) > 0 && !defended {
		findings = append(findings, sqlguard.Unwatched("guard"))
	}
	return findings, err
}
