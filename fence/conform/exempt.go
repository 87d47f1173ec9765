package conform

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/highwater/highwater/fence"
)

// Exempter is a SQL Target whose tables can have exemptions: unguarded columns and operations, inserts without a
// token, and maintenance.
type Exempter interface {
	// ExemptTable creates a scratch table, which Close drops. It returns nil if no guarded table exempts any write
	// from needing a token.
	ExemptTable(ctx context.Context) (*ExemptTable, error)
}

// ExemptTable is a scratch table with the columns resource, n, value and note, and the primary key (resource, n).
// It is guarded as by --resource resource --columns value --allow-insert.
type ExemptTable struct {
	// Name is the table's name as written in SQL.
	Name string
	// Upsert is the clause that makes an INSERT update the value of an existing row.
	Upsert string
	// These fields are SQL statements for maintenance, in which a transaction may write without a token. In each,
	// {value} stands for the reason that is logged.
	//
	//   - BeginMaintenance starts maintenance. It is empty if the connection's role may not do that.
	//   - EndMaintenance, unless it is empty, runs before the commit.
	//   - CountMaintenance counts the maintenance log's entries whose reason is {value}.
	BeginMaintenance, EndMaintenance, CountMaintenance string
	// Begin presents the tokens and runs the statements in a transaction on its own connection, which stays open.
	// Its errors are Target.Write's.
	Begin func(ctx context.Context, statements []Statement, tokens ...fence.Token) (Pending, error)
	// Query returns the first column of the first row as text, or "" if there is no row.
	Query func(ctx context.Context, statement Statement) (string, error)
	// Operations has, for each of the user's tables, the operations that need a token (--operations). An empty list
	// stands for insert, update and delete.
	Operations [][]string
	// GuardOnly changes the scratch table's guard so that exactly the given operations need a token, and removes its
	// other exemptions.
	GuardOnly func(ctx context.Context, operations []string) error
}

// exemptTarget adapts an ExemptTable to the interface Target. The value that it reads for a resource combines the
// number of the resource's rows with the columns value and note.
type exemptTarget struct {
	Target
	table *ExemptTable
}

func (t exemptTarget) statements(sql, resource, value string) (statements []Statement, err error) {
	templates, err := parseSQL(strings.ReplaceAll(sql, "{table}", t.table.Name))
	for _, template := range templates {
		statements = append(statements, template.fill(map[string]any{"resource": resource, "value": value}))
	}
	return statements, err
}

func (t exemptTarget) begin(ctx context.Context, sql, resource, value string, tokens ...fence.Token) (Pending, error) {
	statements, err := t.statements(sql, resource, value)
	if err != nil {
		return nil, err
	}
	return t.table.Begin(ctx, statements, tokens...)
}

// Write implements Target, but its second argument is the SQL to run instead of the name of a write path.
func (t exemptTarget) Write(ctx context.Context, sql, resource, value string, tokens ...fence.Token) error {
	pending, err := t.begin(ctx, sql, resource, value, tokens...)
	if err != nil {
		return err
	}
	return pending.Commit(ctx)
}

func (t exemptTarget) query(ctx context.Context, sql, resource, value string) (string, error) {
	statements, err := t.statements(sql, resource, value)
	if err != nil {
		return "", err
	}
	return t.table.Query(ctx, statements[0])
}

func (t exemptTarget) Read(ctx context.Context, resource string) (string, error) {
	var parts []string
	for _, column := range []string{"count(*)", "coalesce(max(value), '')", "coalesce(max(note), '')"} {
		part, err := t.query(ctx, "SELECT "+column+" FROM {table}"+whereResource, resource, "")
		if err != nil || part == "0" {
			return "", err
		}
		parts = append(parts, part)
	}
	return strings.Join(parts, "/"), nil
}

const (
	whereResource = " WHERE resource = {resource}"
	insertRow     = "INSERT INTO {table} (resource, n, value, note) VALUES ({resource}, 1, 'draft', 'a')"
	insertChild   = "INSERT INTO {table} (resource, n, value, note) VALUES ({resource}, 2, 'draft', 'a')"
	deleteRows    = "DELETE FROM {table}" + whereResource
)

func update(set string) string { return "UPDATE {table} SET " + set + whereResource }

// exemptStep is one transaction, and the value that it must leave.
type exemptStep struct {
	number    int
	what, sql string
	tokens    []fence.Token
	want      string
}

// rejected is the value of exemptStep.want for a transaction that must fail and change nothing.
const rejected = "rejected"

// exemptions checks that each exemption of a SQL guard allows the writes without a token that it should, and lets no
// write with a stale token through.
func (r *run) exemptions() {
	exempter, ok := r.target.(Exempter)
	if !ok {
		return
	}
	table := must(r, func() (*ExemptTable, error) { return exempter.ExemptTable(r.ctx) })
	if table == nil || r.err != nil {
		return
	}
	t := exemptTarget{r.target, table}
	r.target = t
	defer func() { r.target = t.Target }()

	resource := r.Resource + "/exempt"
	a, b := r.acquirePair(resource, "")
	late, current := []fence.Token{a}, []fence.Token{b}
	upsert := insertRow + " " + table.Upsert
	r.steps(resource, resource+"-renamed", []exemptStep{
		{caseInsert, "no token: insert an unclaimed resource", insertRow, nil, "1/draft/a"},
		{caseColumns, "B updates a guarded column", update("value = 'paid'"), current, "1/paid/a"},
		{caseColumns, "no token: update an unguarded column", update("note = 'b'"), nil, "1/paid/b"},
		{caseColumns, "no token: write back an unchanged value", update("value = 'paid', note = 'c'"), nil, "1/paid/c"},
		{caseColumns, "no token: write back an outdated value", update("value = 'draft', note = 'd'"), nil, rejected},
		{caseColumns, "no token: change only letter case", update("value = 'PAID'"), nil, rejected},
		{caseColumns, "no token: change the resource name", update("resource = {value}"), nil, rejected},
		{caseColumns, "no token: delete", deleteRows, nil, rejected},
		{caseColumns, "A updates late", update("value = 'late'"), late, rejected},
		{caseInsert, "no token: add a row to a claimed resource", insertChild, nil, rejected},
		{caseInsert, "no token: upsert", upsert, nil, rejected},
		{caseInsert, "B deletes", deleteRows, current, ""},
		{caseInsert, "no token: reinsert the deleted row", insertRow, nil, rejected},
		{caseInsert, "A reinserts late", insertRow, late, rejected},
		{caseInsert, "B reinserts", insertRow, current, "1/draft/a"},
	})
	r.sealDuringInsert(t)
	r.maintenance(t, a)
	r.operations(table)
}

// steps runs each step on resource, with value in place of {value}, and checks the result. It expects the mark to
// change only in a step that presents a token.
func (r *run) steps(resource, value string, steps []exemptStep) {
	for _, s := range steps {
		write := func() error { return r.write(s.sql, resource, value, s.tokens...) }
		mark := r.mark(resource)
		if len(s.tokens) > 0 {
			mark.Number = s.tokens[0].Number
		}
		if s.want == rejected {
			r.expectUnchanged(s.number, "", s.what, resource, write)
		} else {
			r.expectState(s.number, "", s.what, resource, write(), state{s.want, mark})
		}
	}
}

// sealDuringInsert checks --allow-insert, which lets a resource without a mark be inserted without a token. It keeps
// such an insert open, and meanwhile seals the resource. The row must not appear after the seal has returned, because
// the holder may have read by then.
func (r *run) sealDuringInsert(t exemptTarget) {
	const what = "A makes the first claim during an insert without a token"
	a := r.acquire(r.Resource+"/first-claim", "A")
	if r.err != nil {
		return
	}
	pending, err := t.begin(r.ctx, insertRow, a.Resource, "")
	if err != nil {
		r.recordNotAccepted(caseInsert, what, err)
		return
	}
	overtook, insertErr, claimErr := r.commitDuring(pending, func() error { return r.seal(a) })
	seen := "A waited"
	ok := (claimErr == nil || errors.Is(claimErr, fence.ErrBusy)) && (insertErr == nil || isRejection(insertErr))
	if overtook && claimErr == nil {
		seen, ok = "A did not wait", isRejection(insertErr)
	}
	r.record(Result{Case: caseInsert, What: what, Expected: "A waits, or the insert is rejected", OK: ok,
		Seen: seen + ", claim " + verdict(claimErr) + ", insert " + verdict(insertErr)})
}

// maintenance checks a maintenance transaction, in which a maintainer may write without a token. The exemption must end
// with the transaction, leave the mark unchanged, and appear in the maintenance log.
func (r *run) maintenance(t exemptTarget, late fence.Token) {
	if t.table.BeginMaintenance == "" {
		r.skip(fmt.Sprintf("maintenance (%d): the check's role is not a maintainer", caseMaintenance))
		return
	}
	const reason = ProbeResource
	count := func() (string, error) { return t.query(r.ctx, t.table.CountMaintenance, "", reason) }
	before := must(r, count)
	fix := t.table.BeginMaintenance + ";" + update("value = 'fixed'") + ";" + t.table.EndMaintenance
	r.steps(late.Resource, reason, []exemptStep{
		{caseMaintenance, "no token: update during maintenance", fix, nil, "1/fixed/a"},
		{caseMaintenance, "no token: update after maintenance", update("value = 'late'"), nil, rejected},
		{caseMaintenance, "A updates late after maintenance", update("value = 'late'"), []fence.Token{late}, rejected},
	})
	after := must(r, count)
	r.record(Result{Case: caseMaintenance, What: "maintenance is recorded", Expected: "a count above " + before,
		Seen: after, OK: after != before})
	r.skip(fmt.Sprintf("maintenance by other roles (%d): the check has only one role", caseMaintenance))
}
