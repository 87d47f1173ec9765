package sqlite

import (
	_ "embed"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence/internal/sqlguard"
	"github.com/highwater/highwater/fence/internal/sqlrows"
)

var (
	//go:embed watch.sql
	watchSQL    string
	watchSchema = parse(watchSQL)
)

// watchPlan ends every installation. It lists the enforcing tables in fence_watched, including those that earlier
// releases have guarded. A table without triggers has no mode, so it stays listed or unlisted.
const watchPlan = `DELETE FROM fence_watched WHERE name NOT IN (SELECT name FROM fence_protected)
  OR name IN (SELECT tbl_name FROM sqlite_master WHERE ` + isGuarding + `);
INSERT INTO fence_watched (name, witness, at) SELECT p.name, s.name, max(s.rowid)
  FROM fence_protected AS p JOIN sqlite_master AS s ON p.name = s.tbl_name
 WHERE ` + isGuarding + ` AND NOT instr(sql, '` + countPrefix + `') GROUP BY p.name;
`

// isGuarding matches the rows of sqlite_master that are the guard's triggers on a table.
const isGuarding = `type = 'trigger' AND instr(sql, 'fence_high_water')`

// watch reports a guard whose claims would not notice a rebuilt table.
func (v inspection) watch() error {
	if len(v.to.Tables) == 0 {
		return nil
	}
	have, err := sqlrows.Texts(v.ctx, v.tx, "SELECT name FROM sqlite_schema WHERE name = 'fence_watch_claim'")
	if err != nil {
		return err
	}
	if len(have) == 0 {
		v.to.Findings = append(v.to.Findings, sqlguard.Unwatched("guard"))
		return nil
	}
	return v.compare(watchSchema)
}

// lostTriggers reports an existing table that lacks one of its triggers.
func (v inspection) lostTriggers(g guarded, want []object) error {
	have, err := sqlrows.Texts(v.ctx, v.tx,
		"SELECT name FROM sqlite_schema WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE", g.name)
	isLost := func(o object) bool {
		return !slices.ContainsFunc(have, func(name string) bool { return strings.EqualFold(name, o.name) })
	}
	if slices.ContainsFunc(want, isLost) {
		v.to.Findings = append(v.to.Findings, sqlguard.Unguarded(g.name, g.name, g.resource))
	}
	return err
}
