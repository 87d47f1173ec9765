package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/lease"
)

// Reported counts a role's transactions that a table's guard allowed only because its mode is "report". In the
// mode "enforce", the guard would have rejected them.
type Reported struct {
	Table        string    `json:"table"`
	Role         string    `json:"role"`
	Code         string    `json:"code"` // the SQLSTATE of the rejection
	Transactions int64     `json:"transactions"`
	FirstAt      time.Time `json:"first_at"`
	LastAt       time.Time `json:"last_at"`
}

// Maintenance is a committed call of fence.maintenance. At is the start of its transaction.
type Maintenance fence.MaintenanceRecord

// State describes a database's guards: how they are installed, and their marks, counts and logs.
type State struct {
	Inspection
	Marks       int64         `json:"marks"`   // the number of resources that have a mark
	Highest     lease.Token   `json:"highest"` // the highest mark, including Least
	Least       lease.Token   `json:"least"`   // the lowest token accepted for a resource without a mark
	Reported    []Reported    `json:"reported"`
	Maintenance []Maintenance `json:"maintenance"` // the latest 20 entries, newest first

	// Evict reports whether the guard evicts stalled holders. It is false in these cases:
	//
	//   - An installation has [InstallOptions.NoEvict].
	//   - The guard's version predates eviction.
	//   - The guard was upgraded from such a version, and has not been installed with [InstallOptions.Evict] since.
	Evict     bool                `json:"evict"`
	Evictions int64               `json:"evictions"`          // the number of sessions ended
	Blockers  []fence.Blocker     `json:"blockers,omitempty"` // the 20 oldest transactions that can block a newer token
	Resets    []fence.ResetRecord `json:"resets,omitempty"`   // the latest 20, newest first
}

// Status is [Verify] plus a summary of the marks, the guard's counts and records, and the transactions that can
// block a newer token.
func Status(ctx context.Context, conn *pgx.Conn) (s State, err error) {
	err = read(ctx, conn, func(tx pgx.Tx) error {
		if s.Inspection, err = inspect(ctx, tx); err != nil {
			return err
		}
		err := tx.QueryRow(ctx, `
			select h.count, greatest(h.max, s.least), s.least
			from fence.settings s, (select count(*), max(token) from fence.high_water) h`,
		).Scan(&s.Marks, &s.Highest, &s.Least)
		if err != nil {
			return err
		}
		// A guard without marks is either new, or was reinstalled after DROP SCHEMA and has lost them. The two look
		// alike, so the finding is informational and does not lower the enforcement level.
		if s.Highest == 0 {
			s.Findings = append(s.Findings, fence.Finding{Effect: fence.Note, Subject: "guard",
				Text: "has no marks; if this database has had any, run highwater fence raise TARGET --from-authority"})
		}
		s.Reported, err = collect[Reported](ctx, tx, `
			select rel, role, code, sum(transactions)::bigint, min(first_at), max(last_at) from (
				select * from fence.report union all select rel, role, code, 1, at, at from fence.report_queue) r
			group by 1, 2, 3 order by 1, 2, 3`)
		s.Maintenance = []Maintenance{}
		if err == nil && s.Version >= 3 {
			s.Maintenance, err = collect[Maintenance](ctx, tx,
				"select role, at, reason from fence.maintenance_log order by at desc limit 20")
		}
		if err != nil {
			return err
		}
		return s.readContention(ctx, tx)
	})
	return s, err
}

func (s *State) readContention(ctx context.Context, tx pgx.Tx) (err error) {
	if s.Blockers, err = collect[fence.Blocker](ctx, tx, script("blockers")); err != nil || s.Version < 4 {
		return err
	}
	if err := tx.QueryRow(ctx, evictsSQL).Scan(&s.Evict); err != nil {
		return err
	}
	const count = "select case when is_called then last_value else 0 end from fence.evictions"
	if err := tx.QueryRow(ctx, count).Scan(&s.Evictions); err != nil {
		return err
	}
	s.Resets, err = collect[fence.ResetRecord](ctx, tx,
		"select at, role, authority, token, marks, highest from fence.resets order by at desc limit 20")
	return err
}
