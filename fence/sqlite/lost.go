package sqlite

import (
	"context"
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/lost"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

// leftoversSQL lists what shows that a database has had a guard: the triggers of guarded tables, and the view
// fence_installed. Schema tools drop tables that they do not know, but keep views, and the view also outlasts the
// rebuild of a guarded table.
const leftoversSQL = `SELECT DISTINCT CASE type WHEN 'view' THEN 'the view ' ELSE 'the triggers on ' END || tbl_name
  FROM sqlite_master
  WHERE type = 'view' AND name = 'fence_installed'
     OR type = 'trigger' AND name GLOB 'fence_*' AND tbl_name NOT GLOB 'fence_*' AND instr(sql, 'fence_high_water')`

// lostPlan returns the SQL that notes in fence_lost if the marks of an earlier guard are gone. It must run before
// any trigger is dropped or created.
func lostPlan() string {
	const note = "INSERT INTO fence_lost (one) SELECT 1 WHERE NOT EXISTS (SELECT 1 FROM fence_lost)\n  AND EXISTS (" +
		leftoversSQL + ")\n  AND "
	script := "CREATE TABLE IF NOT EXISTS fence_lost (one INTEGER PRIMARY KEY);\n" +
		note + "NOT EXISTS (SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = 'fence_high_water');\n"
	for _, o := range schema {
		if o.name == "fence_settings" || o.name == "fence_high_water" {
			script += o.plan()
		}
	}
	// The marks are also lost if their table and the settings both exist but are empty, as after restoring only the
	// schema.
	return script + note + "NOT EXISTS (SELECT 1 FROM fence_settings) AND NOT EXISTS (SELECT 1 FROM fence_high_water);\n" +
		"CREATE VIEW IF NOT EXISTS fence_installed AS SELECT 1 AS one;\n"
}

// missing returns the error for a database without the guard's tables.
func missing(ctx context.Context, q sqlrows.Querier) error {
	left, err := sqlrows.Texts(ctx, q, leftoversSQL+" ORDER BY 1")
	if err != nil {
		return err
	}
	if len(left) == 0 {
		return ErrNotInstalled
	}
	return lost.Error(ErrNotInstalled, "its tables were dropped, leaving "+strings.Join(left, ", "))
}

// lostMarks adds a finding if marks were lost and have not been raised since.
func (v inspection) lostMarks() error {
	exists, err := hasTable(v.ctx, v.tx, "fence_lost")
	if !exists {
		return err
	}
	rows, err := sqlrows.Texts(v.ctx, v.tx, "SELECT 1 FROM fence_lost")
	if len(rows) > 0 {
		v.find(fence.Broken, "fence_high_water", lost.Finding)
	}
	return err
}
