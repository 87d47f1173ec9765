package sqlite

import (
	"context"
	"database/sql"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/sqlguard"
)

// cooperativeTable is an empty table whose existence means that the database has a cooperative guard. It is also listed
// in fence_protected like a guarded table, to protect the marks from older releases. Those refuse to drop the marks
// only while that list names an existing table.
const cooperativeTable = "fence_cooperative"

const cooperativePlan = `CREATE TABLE IF NOT EXISTS fence_cooperative (one INTEGER PRIMARY KEY);
INSERT OR REPLACE INTO fence_protected (name, resource, key) VALUES ('fence_cooperative', '', '[]');
`

func installCooperative(ctx context.Context, db *sql.DB) (Inspection, error) {
	err := write(ctx, db, func(tx *sql.Tx) error {
		if err := installable(ctx, tx); err != nil {
			return err
		}
		if err := installSchema(ctx, tx, Exemptions{}); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, cooperativePlan+watchPlan)
		return err
	})
	if err != nil {
		return Inspection{}, err
	}
	return confirm(ctx, db)
}

// UninstallCooperative removes the cooperative guard and keeps the marks, so that writers can still present tokens.
// With dropMarks it removes everything that Install created, and fails if a table is still guarded.
func UninstallCooperative(ctx context.Context, db *sql.DB, dropMarks bool) error {
	return UninstallCooperativeAndTable(ctx, db, "", dropMarks)
}

// UninstallCooperativeAndTable is [UninstallCooperative] and, unless the table's name is empty, [Uninstall]. If either is
// refused, nothing changes.
func UninstallCooperativeAndTable(ctx context.Context, db *sql.DB, table string, dropMarks bool) error {
	return write(ctx, db, func(tx *sql.Tx) error {
		if err := installed(ctx, tx); err != nil {
			return err
		}
		exists, err := hasTable(ctx, tx, cooperativeTable)
		if err != nil {
			return err
		}
		if !exists && (!dropMarks || table != "") { // a missing guard is no error if only the marks are to be dropped
			return sqlguard.NotCooperative()
		}
		if table != "" {
			if err := uninstallTable(ctx, tx, table, dropMarks); err != nil {
				return err
			}
		}
		if _, err := tx.ExecContext(ctx, "DROP TABLE IF EXISTS "+cooperativeTable); err != nil {
			return err
		}
		if err := unguard(ctx, tx, cooperativeTable); err != nil || !dropMarks {
			return err
		}
		return dropSchema(ctx, tx)
	})
}

// cooperative records in the status whether the database has a cooperative guard, and if so, adds a note about it. If
// the database has neither that guard nor a guarded table, it reports the guard as broken.
func (v inspection) cooperative() (err error) {
	if v.to.Cooperative, err = hasTable(v.ctx, v.tx, cooperativeTable); err != nil {
		return err
	}
	if v.to.Cooperative {
		note, level := sqlguard.Cooperative(len(v.to.Tables) > 0, v.to.Level)
		v.to.Findings, v.to.Level = append(v.to.Findings, note), level
	} else if len(v.to.Tables) == 0 {
		v.find(fence.Broken, "guard", "no table is guarded")
	}
	return nil
}
