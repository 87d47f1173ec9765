package sqlite

import (
	"context"
	_ "embed"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
)

// isGuardName reports whether a table or trigger has the guard's prefix.
func isGuardName(name string) bool { return strings.HasPrefix(strings.ToLower(name), "fence_") }

// version identifies the text of schema.sql and of the triggers of a table without exemptions.
// Verify compares that text, messages included, so changing it requires a new version.
const version = 1

var (
	//go:embed schema.sql
	schemaSQL string
	//go:embed exemptions.sql
	exemptionsSQL string
	//go:embed maintenance.sql
	maintenanceSQL string

	schema            = parse(schemaSQL)
	exemptionsSchema  = parse(exemptionsSQL)
	maintenanceSchema = parse(maintenanceSQL)
)

// object is a table or a trigger, with its text as SQLite stores it.
type object struct{ kind, name, sql string }

// parse splits a script into its objects.
func parse(script string) (all []object) {
	for text := range strings.SplitSeq(script, "\n\n") {
		at := strings.Index(text, "CREATE ")
		if at < 0 {
			continue
		}
		text = strings.TrimSuffix(strings.TrimSpace(text[at:]), ";")
		words := strings.Fields(text)
		all = append(all, object{words[1], words[2], text})
	}
	return all
}

// plan returns the SQL that creates a missing table, or recreates a trigger.
func (o object) plan() string {
	if o.kind == "TABLE" {
		return strings.Replace(o.sql, "CREATE TABLE", "CREATE TABLE IF NOT EXISTS", 1) + ";\n"
	}
	return fmt.Sprintf("DROP TRIGGER IF EXISTS %s;\n%s;\n", quote(o.name), o.sql)
}

// schemaPlan returns the SQL that creates, upgrades or repairs the objects that all guarded tables share.
func schemaPlan(e Exemptions) string {
	var b strings.Builder
	objects := slices.Concat(schema, exemptionsSchema, watchSchema)
	if len(e.Maintainers) > 0 {
		objects = append(objects, maintenanceSchema...)
	}
	for _, o := range objects {
		b.WriteString(o.plan())
	}
	// If the settings were lost, the minimum mark is unknown. The highest mark is a safe replacement.
	fmt.Fprintf(&b, "INSERT INTO fence_settings (one, version, least) SELECT 1, %d, "+
		"coalesce((SELECT max(token) FROM fence_high_water), 0) "+
		"WHERE NOT EXISTS (SELECT 1 FROM fence_settings);\n", version)
	fmt.Fprintf(&b, "UPDATE fence_settings SET version = %d;\n", version)
	return b.String()
}

func tooNew(installed int) error {
	return hint.With(fmt.Errorf("guard version %d is newer than the supported version %d", installed, version),
		"upgrade highwater")
}

func hasTable(ctx context.Context, q sqlrows.Querier, name string) (bool, error) {
	rows, err := sqlrows.Texts(ctx, q,
		"SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE", name)
	return len(rows) > 0, err
}
