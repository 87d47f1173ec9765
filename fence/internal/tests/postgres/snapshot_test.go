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
