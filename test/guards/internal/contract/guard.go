package contract

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
)

// guard is a database during one test.
type guard struct {
	Database
	t    *testing.T
	used *int // the number of invoices that were handed out
}

// run runs a subtest on the same database.
func (g *guard) run(name string, test func(*guard)) {
	g.t.Run(name, func(t *testing.T) { test(&guard{g.Database, t, g.used}) })
}

func (g *guard) each(all scenarios) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		g.run(name, all[name])
	}
}

var (
	invoices = fence.TableOptions{Table: "invoices", Resource: "'invoices/' || id"}
	items    = fence.TableOptions{Table: "items", Resource: "'invoices/' || invoice"}
)

// createTables creates 100 invoices, their items, and a table that stays unguarded.
func (g *guard) createTables() {
	g.t.Helper()
	rows := make([]string, 100)
	for i := range rows {
		rows[i] = fmt.Sprintf("('%d', 0)", i+1)
	}
	g.admin(`CREATE TABLE invoices (id VARCHAR(20) PRIMARY KEY, amount INT); CREATE TABLE plain (n INT);
		CREATE TABLE items (invoice VARCHAR(510), amount INT); INSERT INTO invoices VALUES ` + strings.Join(rows, ", "))
}

// createInvoices creates the tables and guards them.
func (g *guard) createInvoices() {
	g.t.Helper()
	g.createTables()
	g.install(invoices)
	g.install(items)
}

// invoice is a resource. Its methods return the SQL that concerns the resource.
type invoice struct {
	g  *guard
	id string
}

// invoice returns an unused invoice, which has a row with the amount 0, no items and no mark.
func (g *guard) invoice() invoice {
	*g.used++
	return invoice{g, fmt.Sprint(*g.used)}
}

func (i invoice) resource() string { return "invoices/" + i.id }

// claim returns the SQL that presents a token, for a holder that is named after the token.
func (i invoice) claim(token int64) string { return i.claimAs(token, fmt.Sprint("h", token)) }

func (i invoice) claimAs(token int64, holder string) string {
	return fmt.Sprintf(i.g.Claim, i.g.quote(i.resource()), token, i.g.quote(holder))
}

func (i invoice) set(amount any) string {
	return fmt.Sprintf("UPDATE invoices SET amount = %v WHERE id = '%s'; ", amount, i.id)
}

func (i invoice) addItem() string { return "INSERT INTO items VALUES (" + i.g.quote(i.id) + ", 5); " }

func (i invoice) amount() string { return "SELECT amount FROM invoices WHERE id = '" + i.id + "'" }

func (i invoice) items() string { return "SELECT COUNT(*) FROM items WHERE invoice = '" + i.id + "'" }

// mark returns a query for the token and the holder of the invoice's mark.
func (i invoice) mark() string {
	return "SELECT token, holder FROM " + i.g.Schema + "high_water WHERE resource = " + i.g.quote(i.resource())
}

func (g *guard) quote(text string) string {
	if g.Backslashes {
		text = strings.ReplaceAll(text, `\`, `\\`)
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}

// tx returns a transaction at the default isolation level.
func (g *guard) tx(body string) string { return g.Isolation[0].Begin + body + g.Commit }

// try runs a script on one connection, and rolls back after an error.
func (g *guard) try(db *sql.DB, script string) error {
	if g.Exec != nil {
		return g.Exec(script)
	}
	conn, err := db.Conn(g.t.Context())
	if err != nil {
		return err
	}
	defer conn.Close()
	return tryOn(conn, script)
}

func tryOn(conn *sql.Conn, script string) error {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience)
	defer cancel()
	_, err := conn.ExecContext(ctx, script)
	if err != nil {
		_, _ = conn.ExecContext(ctx, "ROLLBACK") // there may be no transaction
	}
	return err
}

func (g *guard) must(script string, err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatalf("%.500s: %v, want success", script, err)
	}
}

// admin runs a script as the administrator, and ok runs a script as the writer. The script must succeed.
func (g *guard) admin(script string) { g.t.Helper(); g.must(script, g.try(g.Admin, script)) }
func (g *guard) ok(script string)    { g.t.Helper(); g.must(script, g.try(g.Writer, script)) }

// refusal is an expected error of the guard. The message contains code and words. Except on SQLite, it also ends with
// values.
type refusal struct{ code, words, values string }

var (
	noToken   = refusal{"TF002", "fence", ""}
	tampering = refusal{"TF006", "fence tampering", ""}
)

func unacceptable(what string) refusal { return refusal{"TF004", "fence unacceptable " + what, ""} }

func (i invoice) unclaimed() refusal {
	return refusal{"TF002", "fence", "fence unclaimed resource=" + i.resource()}
}

func (i invoice) stale(token, mark int64) refusal {
	values := fmt.Sprintf("fence stale token=%d high_water=%d resource=%s", token, mark, i.resource())
	return refusal{"TF001", "fence stale", values}
}

func (i invoice) conflict(token int64) refusal {
	return refusal{"TF003", "fence conflict", fmt.Sprintf("fence conflict token=%d resource=%s", token, i.resource())}
}

func (g *guard) wantRefusal(script string, err error, want refusal) {
	g.t.Helper()
	text := fmt.Sprint(err)
	if !strings.Contains(text, want.code) || !strings.Contains(text, want.words) ||
		!g.Embedded && !strings.HasSuffix(strings.TrimSuffix(text, " (SQLSTATE "+want.code+")"), want.values) {
		g.t.Errorf("%.500s: %v, want %s %q", script, err, want.code, cmp.Or(want.values, want.words))
	}
}

// fails runs a script as the writer. The script must be refused, and must change no invoice or mark.
func (g *guard) fails(script string, want refusal) { g.t.Helper(); g.failsAs(g.Writer, script, want) }

func (g *guard) failsAs(db *sql.DB, script string, want refusal) {
	g.t.Helper()
	state := func() string {
		return g.text("SELECT COUNT(*), SUM(amount) FROM invoices") + "\n" +
			g.text("SELECT resource, token, holder FROM "+g.Schema+"high_water ORDER BY resource")
	}
	before := state()
	g.wantRefusal(script, g.try(db, script), want)
	if after := state(); after != before {
		g.t.Errorf("%.500s changed the invoices and marks from\n%s\nto\n%s", script, before, after)
	}
}

// text returns the result of a query, with a line for each row and a space between its values. It omits nulls.
func (g *guard) text(query string) string {
	g.t.Helper()
	rows, err := g.Admin.Query(query)
	g.must(query, err)
	defer rows.Close()
	columns, err := rows.Columns()
	g.must(query, err)
	values, targets := make([]sql.NullString, len(columns)), make([]any, len(columns))
	for i := range values {
		targets[i] = &values[i]
	}
	var lines []string
	for rows.Next() {
		g.must(query, rows.Scan(targets...))
		var words []string
		for _, v := range values {
			if v.Valid {
				words = append(words, v.String)
			}
		}
		lines = append(lines, strings.Join(words, " "))
	}
	g.must(query, rows.Err())
	return strings.Join(lines, "\n")
}

func (g *guard) want(query string, want any) {
	g.t.Helper()
	if got := g.text(query); got != fmt.Sprint(want) {
		g.t.Errorf("%s returned %q, want %q", query, got, fmt.Sprint(want))
	}
}

// state is what the dialects' types State and Inspection have in common.
type state struct {
	Level                 fence.Level
	Cooperative           bool
	Findings              []fence.Finding
	Tables                []struct{}
	Marks, Highest, Least int64
	Reported              []struct{ Transactions, Statements, Rows int64 }
}

func (g *guard) decode(call string, result any, err error) (s state) {
	g.t.Helper()
	g.must(call, err)
	text, err := json.Marshal(result)
	testkit.Must(g.t, errors.Join(err, json.Unmarshal(text, &s)))
	return s
}

func (g *guard) install(o fence.TableOptions) state {
	g.t.Helper()
	result, err := g.Install(o)
	return g.decode("Install of "+o.Table, result, err)
}

func (g *guard) status() state {
	g.t.Helper()
	result, err := g.Status()
	return g.decode("Status", result, err)
}

// wantSound checks that the guard has the best enforcement level of its dialect.
func (g *guard) wantSound() {
	g.t.Helper()
	s := g.status()
	weak := slices.DeleteFunc(slices.Clone(s.Findings), func(f fence.Finding) bool { return f.Effect == fence.Note })
	if s.Level != g.About.Level || len(weak) > 1 { // an embedded guard always has one weakness
		g.t.Errorf("Status returned the level %q and the findings %v, want %q", s.Level, s.Findings, g.About.Level)
	}
}

// wantBroken checks that a finding about a subject lowers the enforcement level to none.
func (g *guard) wantBroken(s state, subject, text string) {
	g.t.Helper()
	if s.Level != fence.LevelNone || !slices.ContainsFunc(s.Findings, func(f fence.Finding) bool {
		return f.Effect == fence.Broken && regexp.MustCompile(subject).MatchString(f.Subject) && strings.Contains(f.Text, text)
	}) {
		g.t.Errorf("the level is %q with the findings %v, want none and %s: %s", s.Level, s.Findings, subject, text)
	}
}

// restart restarts the server, and discards the connections that the restart has broken.
func (g *guard) restart(how func(testing.TB)) {
	how(g.t)
	reconnect(g.Admin)
	reconnect(g.Writer)
}

func reconnect(db *sql.DB) {
	db.SetMaxIdleConns(-1)
	db.SetMaxIdleConns(2)
}
