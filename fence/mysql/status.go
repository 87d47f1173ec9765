package mysql

import (
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/lease"
)

// Reported counts an account's statements that report mode allowed and enforcement would have rejected.
type Reported struct {
	Table      string    `json:"table"`
	Account    string    `json:"account"` // includes the client's host
	Code       string    `json:"code"`    // the SQLSTATE with which enforcement would have rejected the statements
	Statements int64     `json:"statements"`
	FirstAt    time.Time `json:"first_at"`
	LastAt     time.Time `json:"last_at"`
}

// State is an inspection with the marks and the counts of report mode.
type State struct {
	Inspection
	Marks   int64       `json:"marks"`   // resources that have a mark
	Highest lease.Token `json:"highest"` // the highest mark, including Least
	Least   lease.Token `json:"least"`   // the minimum mark, for names that have none
	// Reported counts the statements that enforcement would have rejected, for the tables in report mode.
	Reported []Reported `json:"reported,omitempty"`
	// Maintenance holds the latest 20 entries of the maintenance log, newest first.
	Maintenance []Maintenance `json:"maintenance,omitempty"`
	// Evictions counts the sessions that were ended by a successor whose transaction then committed.
	Evictions int64 `json:"evictions"`
	// Blockers are the long transactions that can keep a new token waiting.
	Blockers []fence.Blocker `json:"blockers,omitempty"`
	// Resets holds the latest 20 resets, newest first.
	Resets []fence.ResetRecord `json:"resets,omitempty"`
}

// Status returns the result of Verify, a summary of the marks, recent events and blocking transactions.
func Status(ctx context.Context, db *sql.DB) (State, error) {
	report, err := Verify(ctx, db)
	s := State{Inspection: report}
	if err != nil {
		return s, err
	}
	if s.Maintenance, err = recentMaintenance(ctx, db); err != nil {
		return s, explain(err)
	}
	if s.Resets, err = recentResets(ctx, db); err != nil {
		return s, explain(err)
	}
	if err := s.readEvictions(ctx, db); err != nil {
		return s, explain(err)
	}
	err = db.QueryRowContext(ctx, "SELECT (SELECT COUNT(*) "+
		"FROM fence.high_water), ("+floorSQL+"), (SELECT IFNULL(MAX(least), 0) FROM fence.settings)").Scan(&s.Marks,
		&s.Highest, &s.Least)
	if err == nil && slices.ContainsFunc(s.Tables, func(t Table) bool { return t.Mode == fence.Report }) {
		s.Reported, err = reported(ctx, db, s.Tables)
	}
	return s, explain(err)
}

func reported(ctx context.Context, db *sql.DB, tables []Table) (all []Reported, err error) {
	all, err = sqlrows.Collect(ctx, db, func(r *Reported) []any {
		first, last := (*sqlrows.UnixMicro)(&r.FirstAt), (*sqlrows.UnixMicro)(&r.LastAt)
		return []any{&r.Table, &r.Account, &r.Code, &r.Statements, first, last}
	}, `
		SELECT CONCAT(table_schema, '.', table_name), account, code, SUM(statements),
		       CAST(UNIX_TIMESTAMP(MIN(first_at)) * 1000000 AS SIGNED),
		       CAST(UNIX_TIMESTAMP(MAX(last_at)) * 1000000 AS SIGNED)
		  FROM fence.report GROUP BY table_schema, table_name, account, code ORDER BY 1, 2, 3`)
	return slices.DeleteFunc(all, func(r Reported) bool {
		return !slices.ContainsFunc(tables, func(t Table) bool { return t.Name == r.Table && t.Mode == fence.Report })
	}), err
}
