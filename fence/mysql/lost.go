package mysql

import (
	"context"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/lost"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// isGuarding matches the rows of information_schema.TRIGGERS that are the guard's triggers on a table.
const isGuarding = `LEFT(TRIGGER_NAME, 6) = 'fence_'
       AND (INSTR(ACTION_STATEMENT, 'CALL fence.check_row(') OR INSTR(ACTION_STATEMENT, 'CALL fence.report_row('))`

// leftoversSQL lists the tables that have the guard's triggers, whether or not fence.protected lists them as guarded.
const leftoversSQL = `SELECT DISTINCT CONCAT(EVENT_OBJECT_SCHEMA, '.', EVENT_OBJECT_TABLE)
      FROM information_schema.TRIGGERS WHERE ` + isGuarding

// missing returns the error for a server without the guard's tables.
func missing(ctx context.Context, q sqlrows.Querier) error {
	tables, err := sqlrows.Texts(ctx, q, leftoversSQL+" ORDER BY 1")
	if err == nil && len(tables) > 0 {
		return lost.Error(ErrNotInstalled, "its triggers remain on "+strings.Join(tables, ", "))
	}
	if rows, err := sqlrows.Texts(ctx, q, hadCooperativeSQL); err == nil && len(rows) > 0 {
		return lost.Error(ErrNotInstalled, "the procedures of a cooperative guard remain")
	}
	return ErrNotInstalled
}

// lostMarks adds a finding if marks were lost and have not been raised since.
func (v *inspection) lostMarks() error {
	rows, err := sqlrows.Texts(v.ctx, v.conn, "SELECT 1 FROM fence.lost")
	if len(rows) > 0 {
		v.find(fence.Broken, "fence.high_water", lost.Finding)
	}
	return ignore(err, errNoTable)
}
