package sqlite

import (
	"context"
	"database/sql"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/lease"
)

// Reported counts the writes to one table that report mode allowed and enforcement would have rejected.
type Reported struct {
	Table string `json:"table"`
	// Rows counts an updated row twice: before and after the change.
	Rows    int64     `json:"rows"`
	FirstAt time.Time `json:"first_at"`
	LastAt  time.Time `json:"last_at"`
}

// State is the result of [Status]: what [Verify] has found, a summary of the marks, and what the guard has logged.
type State struct {
	Inspection
	Marks   int64       `json:"marks"`   // resources that have a mark
	Highest lease.Token `json:"highest"` // the highest mark, including Least
	Least   lease.Token `json:"least"`   // the minimum mark, for names that have none
	// Reported counts the writes that enforcement would have rejected, for the tables in report mode.
	Reported []Reported `json:"reported,omitempty"`
	// Maintenance holds the latest 20 entries of the maintenance log, newest first.
	Maintenance []Maintenance `json:"maintenance,omitempty"`
	// Resets holds the latest 20 resets, newest first.
	Resets []fence.ResetRecord `json:"resets,omitempty"`
}

// Status returns the result of Verify, a summary of the marks, and recent maintenance and resets.
func Status(ctx context.Context, db *sql.DB) (State, error) {
	report, err := Verify(ctx, db)
	s := State{Inspection: report}
	if err != nil {
		return s, err
	}
	if s.Maintenance, err = recentMaintenance(ctx, db); err != nil {
		return s, err
	}
	if s.Resets, err = recentResets(ctx, db); err != nil {
		return s, err
	}
	err = db.QueryRowContext(ctx, "SELECT (SELECT count(*) FROM fence_high_water), ("+floorSQL+"), least "+
		"FROM fence_settings").Scan(&s.Marks, &s.Highest, &s.Least)
	if err != nil {
		return s, err
	}
	for _, t := range s.Tables {
		if t.Mode == fence.Report {
			r, err := sqlrows.Collect(ctx, db, func(r *Reported) []any {
				return []any{&r.Table, &r.Rows, (*sqlrows.RFC3339)(&r.FirstAt), (*sqlrows.RFC3339)(&r.LastAt)}
			}, "SELECT ?1, counted, first_at, last_at FROM fence_report WHERE name = ?1 AND counted > 0", t.Name)
			s.Reported = append(s.Reported, r...)
			if err != nil {
				return s, err
			}
		}
	}
	return s, nil
}
