package mysql

import (
	"context"
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/fence/internal/sqlrows"
	"github.com/highwater/highwater/internal/hint"
)

// version identifies the guard's SQL:
//
//   - Version 2 added exemptions.
//   - Version 3 added eviction and resets.
//   - Version 4 does not evict a session that is committing, and takes no named locks while eviction is off.
const version = 4

// sqlMode is the sql_mode of the guard's procedures and triggers, spelled as the server reports it.
const sqlMode = "PIPES_AS_CONCAT,STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION"

const owner = "fence_owner@localhost"

var (
	//go:embed sql/tables.sql
	tablesSQL string
	//go:embed sql/claims.sql
	claimsSQL string
	//go:embed sql/announce.sql
	announceSQL string
	//go:embed sql/eviction.sql
	evictionSQL string
	//go:embed sql/rows.sql
	rowsSQL string
	//go:embed sql/exemptions.sql
	exemptionsSQL string
	//go:embed sql/unfit.sql
	unfitSQL string
)

// object is a procedure or a trigger.
type object struct {
	kind, schema, name string
	// head is a trigger's timing, event and table, or a procedure's SQL SECURITY.
	head, body string
}

func (o object) drop() string {
	return "DROP " + o.kind + " IF EXISTS " + table{schema: o.schema}.qualify(o.name)
}

// statement is one step of an installation, with the object that it creates, if any.
type statement struct {
	sql     string
	creates *object
	// standIn creates a trigger that guards the table while this statement's trigger is recreated.
	standIn *statement
	// If option is set, a failure of the statement means that the installation option of that name is invalid.
	// requirement describes the option's valid values, for the error message.
	option, requirement string
}

// all returns the SQL to run for s: a DROP of the object that s creates, if any, and then s itself. If s has a standIn,
// that temporary trigger guards the table in between. The table thus has a full set of triggers wherever the sequence
// is interrupted.
func (s statement) all() []string {
	switch {
	case s.creates == nil:
		return []string{s.sql}
	case s.standIn != nil:
		return append(s.standIn.all(), s.creates.drop(), s.sql, s.standIn.creates.drop())
	}
	return []string{s.creates.drop(), s.sql}
}

// dialect resolves the comments that only MariaDB or only MySQL executes, such as /*M! … */. Like the server when it
// stores a script, it keeps the content of the server's own comments, and drops the other server's.
type dialect func(script string) string

var comments = regexp.MustCompile(`(?s)/\*(M!|!80000)(.*?)\*/`)

func executing(mark string) dialect {
	return func(script string) string {
		return comments.ReplaceAllStringFunc(script, func(comment string) string {
			if parts := comments.FindStringSubmatch(comment); parts[1] == mark {
				return parts[2]
			}
			return ""
		})
	}
}

var (
	mariaDB dialect = executing("M!")
	mySQL   dialect = executing("!80000")
	both    dialect = func(script string) string { return script }
)

func dialectOf(ctx context.Context, q sqlrows.Querier) (dialect, error) {
	var version string
	err := q.QueryRowContext(ctx, "SELECT VERSION()").Scan(&version)
	if strings.Contains(version, "MariaDB") {
		return mariaDB, err
	}
	return mySQL, err
}

// schema returns the statements that create the tables, procedures and triggers that all guarded tables share. These
// are in the database named "fence".
func (d dialect) schema(lockTimeout time.Duration) []statement {
	return d.parse(lockTimeout, tablesSQL, announceSQL, claimsSQL, evictionSQL, rowsSQL, exemptionsSQL, watchedSQL)
}

func (d dialect) parse(lockTimeout time.Duration, files ...string) (all []statement) {
	script := strings.NewReplacer("{version}", fmt.Sprint(version), "{unfit}", unfitFor(nil),
		"{leftovers}", leftoversSQL, "{had_cooperative}", hadCooperativeSQL, "{committing}", committingSQL,
		"{lock_timeout}", fmt.Sprint(int(lockTimeout.Seconds())),
	).Replace(strings.Join(files, "\n"))
	isComment := func(line string) bool { return strings.HasPrefix(line, "--") }
	for text := range strings.SplitSeq(d(script), "\n\n") {
		if lines := slices.DeleteFunc(strings.Split(strings.TrimSpace(text), "\n"), isComment); len(lines) > 0 {
			all = append(all, parseStatement(strings.TrimSuffix(strings.Join(lines, "\n"), ";")))
		}
	}
	return all
}

// parseStatement returns the statement with the given text. If the text creates a procedure or a trigger, which is then
// in the database named "fence", the result describes that object.
func parseStatement(text string) statement {
	if !strings.HasPrefix(text, "CREATE DEFINER=") {
		return statement{sql: text}
	}
	words := strings.Fields(text)
	o := &object{kind: words[2], schema: "fence", head: "DEFINER", body: folded(text[strings.Index(text, "\nBEGIN"):])}
	o.name, _, _ = strings.Cut(strings.TrimPrefix(words[3], "fence."), "(")
	if o.kind == "TRIGGER" {
		o.head = words[4] + " " + words[5] + " " + words[7]
	} else if strings.Contains(text, "SQL SECURITY INVOKER") {
		o.head = "INVOKER"
	}
	return statement{sql: text, creates: o}
}

func tooNew(installed int) error {
	return hint.With(fmt.Errorf("guard version %d is newer than the supported version %d", installed, version),
		"upgrade highwater")
}

// folded collapses each run of white space to one space, so that the guard's SQL can be compared with the text that a
// server has stored. The two can differ in white space, which a server leaves in place of a comment.
func folded(text string) string { return strings.Join(strings.Fields(text), " ") }

// objects returns the procedures and triggers of a database. In any database but the one named "fence", it skips the
// triggers whose names lack the guard's prefix. An unexpected definer or sql_mode is appended to the body, so that the
// object compares as modified.
//
// Trigger bodies come from SHOW CREATE TRIGGER, because information_schema rewrites literals, such as N'x' to 'x'.
// Triggers whose table has been replaced by a view are skipped: showing one crashes MariaDB 10.11.
func objects(ctx context.Context, q sqlrows.Querier, schema string) ([]object, error) {
	// The server's dialect is needed to resolve version comments, such as /*M! … */, which some clients leave in the
	// stored text.
	dialect, err := dialectOf(ctx, q)
	if err != nil {
		return nil, err
	}
	type row struct {
		object
		definer, mode string
	}
	fields := func(r *row) []any { return []any{&r.kind, &r.name, &r.head, &r.body, &r.definer, &r.mode} }
	rows, err := sqlrows.Collect(ctx, q, fields, `
		SELECT 'PROCEDURE', ROUTINE_NAME, SECURITY_TYPE, IFNULL(ROUTINE_DEFINITION, ''), DEFINER, SQL_MODE
		  FROM information_schema.ROUTINES WHERE ROUTINE_SCHEMA = ? AND ROUTINE_TYPE = 'PROCEDURE'
		UNION ALL
		SELECT 'TRIGGER', TRIGGER_NAME, CONCAT_WS(' ', ACTION_TIMING, EVENT_MANIPULATION,
			IF(EVENT_OBJECT_SCHEMA = 'fence', CONCAT('fence.', EVENT_OBJECT_TABLE), EVENT_OBJECT_TABLE)),
		       '', DEFINER, SQL_MODE
		  FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = ?
			AND (TRIGGER_SCHEMA = 'fence' OR LEFT(TRIGGER_NAME, 6) = 'fence_')
		   AND EXISTS (SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = EVENT_OBJECT_SCHEMA
			AND TABLE_NAME = EVENT_OBJECT_TABLE AND TABLE_TYPE = 'BASE TABLE')`, schema, schema)
	var all []object
	for _, r := range rows {
		if r.kind == "TRIGGER" {
			var other any
			err := q.QueryRowContext(ctx, "SHOW CREATE TRIGGER "+table{schema: schema}.qualify(r.name)).
				Scan(&other, &other, &r.body, &other, &other, &other, &other)
			if ignore(err, errNoTrigger) != nil { // the trigger may have been dropped meanwhile
				return nil, err
			}
			_, r.body, _ = strings.Cut(r.body, "FOR EACH ROW")
		}
		r.schema, r.body = schema, folded(dialect(r.body))
		if r.definer != owner || strings.Replace(r.mode, "NO_AUTO_CREATE_USER,", "", 1) != sqlMode {
			r.body += "\n-- " + r.definer + " " + r.mode
		}
		all = append(all, r.object)
	}
	return all, err
}
