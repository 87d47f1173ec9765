package postgres_test

import (
	"fmt"
	"strings"
	"testing"
)

var snapshotLevels = []string{"begin isolation level repeatable read; ", "begin isolation level serializable; "}

// The older token commits after the successor's snapshot and before its claim, so nothing waits.
func TestSnapshotThatMissesAnOlderWriteIsRefused(t *testing.T) {
	t.Parallel()
	d := evicting(t, "postgres", long)
	for level, begin := range snapshotLevels {
		for name, c := range map[string]struct{ before, after string }{
			"began later":   {"", "begin; CLAIM; WRITE; commit"},
			"began earlier": {"begin; CLAIM; WRITE", "commit"},
			"savepoint":     {"begin; select pg_current_xact_id(); savepoint s; CLAIM; WRITE; release s", "commit"},
			"bulk":          {"begin; " + crowd(fmt.Sprint("crowd", level), 41) + "CLAIM; WRITE", "commit"},
			"then rollback": {"", "begin; CLAIM; WRITE; commit; begin; CLAIM; rollback"},
			"shared":        {"begin; CLAIM; WRITE", "commit"},
			"exempt insert": {"", "WRITE"},
		} {
			id := fmt.Sprint(name, level)
			older, newer := claim("invoices/"+id, 41), claim("invoices/"+id, 42)
			script := strings.NewReplacer("CLAIM;", older, "WRITE", "insert into invoices values ('"+id+"')").Replace
			old, successor := d.app(), d.app()
			if name != "exempt insert" {
				old.ok(older)
			}
			old.ok(script(c.before))
			if name == "shared" { // xmax becomes a multixact
				d.exec(older)
			}
			d.exec("update plain set amount = amount + 1") // puts the older transaction below the snapshot's xmax
			successor.ok(begin + "select 1")
			old.ok(script(c.after))
			wantText(t, successor.fails(newer, "40001").Message, "^fence outdated snapshot")
			successor.ok("begin; " + newer + "commit; " + begin + newer + "commit")
			old.conn.Close(t.Context())
			successor.conn.Close(t.Context())
		}
	}
}

// It does not run in parallel: another test's transaction that ends at the wrong moment can cause a refusal.
func TestUnrelatedCommitsDoNotOutdateASnapshot(t *testing.T) {
	d := evicting(t, "postgres", long)
	for level, begin := range snapshotLevels {
		for _, marked := range []bool{false, true} {
			resource := fmt.Sprint("invoices/", level, marked)
			if marked {
				d.exec(claim(resource, 41))
				d.exec(claim(resource, 41))
			}
			successor := d.app()
			successor.ok(begin + "select 1")
			d.exec(claim("other", 41) + "update plain set amount = amount + 1")
			successor.ok(claim(resource, 42) + claim(resource, 43) + "commit")
		}
	}
}

// pausing installs the guard with a pause in an expression of its source, marked by «». A session stops there for as
// long as another holds advisory lock 1.
func pausing(t *testing.T, source string) *database {
	d := unguarded(t)
	d.exec(`create function public.pause(v anyelement) returns anyelement language plpgsql as $$ begin
		perform pg_advisory_xact_lock_shared(1); return v; end $$`)
	d.exec(strings.Replace(migration(t, guards[0]), strings.NewReplacer("«", "", "»", "").Replace(source),
		strings.NewReplacer("«", "public.pause(", "»", ")").Replace(source), 1))
	return d
}

// The older token writes after the successor has looked for its traces, and before the successor locks the mark.
// It does not run in parallel, for the same reason as the test above.
func TestBulkClaimsCannotHideAWriteFromASnapshot(t *testing.T) {
	d := pausing(t, "SELECT «h.xmax» INTO")
	old, successor, token := d.app(), d.app(), 40
	for _, begin := range snapshotLevels {
		for _, c := range []struct {
			olderBulk, newerBulk bool
			older, newer         string // SQLSTATEs
		}{
			{true, false, "55P03", ""},
			{false, true, "", "40001"},
			{true, true, "", "40001"},
		} {
			token += 2
			before := func(bulk bool, prefix string) string {
				if bulk {
					return crowd(fmt.Sprint(prefix, token), token)
				}
				return ""
			}
			d.exec(claim("invoices/A", token) + "select pg_advisory_lock(1)")
			takeover := successor.start(begin + before(c.newerBulk, "new") + claim("invoices/A", token+1)).blocked()
			wantState(t, fmt.Sprintf("%+v: the older token", c),
				old.try(before(c.olderBulk, "old")+claim("invoices/A", token)+set(token)), c.older)
			d.exec("select pg_advisory_unlock(1)")
			wantState(t, fmt.Sprintf("%+v: the successor", c), takeover.ends(), c.newer)
			successor.ok("rollback")
			successor.ok(claim("invoices/A", token+1)) // a seal
			successor.ok(begin + before(true, "sealed"))
			d.exec("update plain set amount = amount + 1")
			successor.ok(claim("invoices/A", token+1) + "commit")
		}
	}
}
