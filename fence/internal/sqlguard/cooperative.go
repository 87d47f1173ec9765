package sqlguard

import (
	"strings"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/internal/finding"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/printable"
	"github.com/highwater/highwater/lease"
)

func checkCooperative(o *fence.TableOptions) error {
	for _, option := range []struct {
		name  string
		given bool
	}{
		{"table", o.Table != ""}, {"resource", o.Resource != ""}, {"mode", o.Mode != ""},
		{"operations", o.Operations != nil}, {"columns", len(o.Columns) > 0}, {"allow-insert", o.AllowInsert},
		{"maintainer", len(o.Maintainers) > 0},
	} {
		if option.given {
			return lease.BadRequest(option.name, "cannot be combined with --cooperative, which guards no table")
		}
	}
	return checkTexts("writer", o.Writers...)
}

// Cooperative returns the finding that describes a cooperative guard, and the highest enforcement level that its
// database can have. That level is cooperative, unless the database also has guarded tables (hasTables). It is then
// ofTables, the level of those tables.
func Cooperative(hasTables bool, ofTables fence.Level) (fence.Finding, fence.Level) {
	note := finding.New(fence.Note, fence.KindCooperative, "guard",
		"a stale token is rejected, but a write without a token is not checked")
	if !hasTables {
		return note, fence.LevelCooperative
	}
	note.Text += ", except in the guarded tables"
	return note, ofTables
}

// NotWriters returns the note, if any, about roles that can write to a cooperative guard's database, but cannot use
// the guard.
func NotWriters(roles []string) []fence.Finding {
	if len(roles) == 0 {
		return nil
	}
	return []fence.Finding{finding.New(fence.Note, fence.KindCooperative, "guard",
		printable.Line(strings.Join(roles, ", "))+" can write to tables, but cannot present tokens")}
}

// NotCooperative is the error for uninstalling a cooperative guard where there is none.
func NotCooperative() error {
	return lease.BadRequest("cooperative", "the database has no cooperative guard")
}

// StillCooperative is the error that refuses to drop the marks while a cooperative guard still uses them.
func StillCooperative() error {
	return hint.With(lease.BadRequest("drop-marks", "the marks are still used by the cooperative guard"),
		"once no application presents tokens, add --cooperative")
}
