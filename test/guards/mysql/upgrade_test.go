package mysql_test

import (
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit/testbin"
	"github.com/highwater/highwater/test/guards/internal/contract"
	"github.com/highwater/highwater/test/guards/internal/guardtest"
	"github.com/highwater/highwater/test/internal/mytest"
)

// guardedBy returns a database on a new server, in which a release has guarded three tables. A new server always gives
// the database and its account the same names.
func guardedBy(t *testing.T, commit string) *database {
	dump := testbin.StoredFile(t, server.Client(), commit, func(binary string) []byte {
		old := unguardedOn(t, mytest.Start(t))
		for table, mode := range map[string]string{"invoices": "enforce", "plain": "enforce", "customers": "report"} {
			guardtest.Fence(t, binary, nil, "install", old.target(), "--table", table, "--mode", mode,
				"--resource", old.options(table, "id").Resource, "--lock-timeout=7s")
		}
		dump := old.server.Dump(t, "--routines", "--skip-dump-date", "--databases", "fence", old.name)
		const owner = "fence_owner@localhost"
		accounts := old.server.Run(t, "SHOW CREATE USER "+owner+"; SHOW GRANTS FOR "+owner+"; SHOW GRANTS FOR "+old.app+"@localhost",
			"--raw", "--skip-column-names")
		return []byte(dump + strings.ReplaceAll(accounts, "\n", ";\n"))
	})
	d := unguardedOn(t, mytest.Start(t))
	// The dump replaces one table at a time, which a foreign key forbids if this server has another default character set.
	d.server.Run(t, "DROP DATABASE "+d.name+";\n"+string(dump), "--comments")
	return d
}

func TestStoredGuardOfAReleaseUpgrades(t *testing.T) {
	t.Parallel()
	guardtest.EachDistinctRelease(t, server.Client(), upgradeFrom)
}

func upgradeFrom(t *testing.T, commit string) {
	d, released := guardedBy(t, commit), testbin.Oldest(t)
	target := d.target()
	run := func(binary string, args ...string) { t.Helper(); guardtest.Fence(t, binary, nil, args...) }
	o := d.options("invoices", "id")
	for _, f := range d.verify().Findings {
		if f.Effect == fence.Broken && !strings.Contains(f.Text, "mode is report") {
			t.Errorf("finding %v", f)
		}
	}
	d.uninstallTable("customers")
	app := d.as(d.app)
	app.ok(begin + "CALL fence.enter('" + d.name + "/A', 42, 'worker'); COMMIT")
	if _, err := mysql.Raise(t.Context(), d.root, "", 7); err != nil {
		t.Fatal(err)
	}
	works := func(version int, hasCheck bool) {
		t.Helper()
		s, err := mysql.Status(t.Context(), d.root)
		if err != nil || s.Version != version || s.Level != fence.LevelEnforced || s.Least != 7 {
			t.Errorf("status %+v, %v", s, err)
		}
		if m, err := mysql.Mark(t.Context(), d.root, d.name+"/A"); err != nil || m.Number != 42 || m.Holder != "worker" {
			t.Errorf("mark %+v, %v", m, err)
		}
		app.fails("TF002", "", write)
		app.fails("TF002", "", "DELETE FROM plain")
		app.fails("TF001", "", begin+d.enter(41, "A"))
		app.ok(d.enter(42, "A") + write + "; UPDATE plain SET amount = 1; COMMIT")
		ctx := fence.WithToken(t.Context(), fence.Token{Resource: d.name + "/A", Number: 42}, fence.Token{Resource: "other",
			Number: 42})
		err = fencemysql.InTx(ctx, d.server.Open(t, d.app, d.name), nil, func(tx *sql.Tx) error {
			_, err := tx.Exec(write)
			return err
		})
		if !hasCheck {
			guardtest.WantText(t, fmt.Sprint(err), `may not call it; run "highwater fence install"`)
		} else if err != nil {
			t.Error(err)
		}
	}
	from := min(1+slices.Index(testbin.Releases, commit), 4)
	if from < 3 { // the full check presents tokens through the helper, which needs fence.take_over
		run(testbin.Current(t), "verify", target, "--static")
	} else {
		run(testbin.Current(t), "verify", target, "--dev")
	}
	works(from, slices.Contains(testbin.Supported, commit))
	if from < 4 {
		contract.WantTooOldToPrune(t, d.contract())
	}
	manual := d.as(d.app)
	manual.ok("SET autocommit = 0")
	if from < 3 {
		if _, err := mysql.Reset(t.Context(), d.root, fence.Reset{To: 1}); !strings.Contains(hint.Of(err), "upgrade") {
			t.Errorf("reset: %v", err)
		}
	}

	o.LockTimeout, o.Writers = time.Second, []string{"root@localhost"} // existing writers get the new procedures too
	o.Columns, o.AllowInsert = []string{"amount"}, true
	d.unchanged(func() { d.install(o) })
	works(4, true)
	app.ok("UPDATE invoices SET customer = 'c2'; INSERT INTO invoices (id) VALUES ('new')")

	if from < 3 {
		d.install(o)
		d.wantFinding(fence.Note, "guard", "warning: eviction is off")
		app.ok(begin + d.enter(42, "A") + write)
		manual.fails("HY000", "fence busy", d.takeOver(43, "A"))
		manual.ok("ROLLBACK")
		app.ok("COMMIT")
		run(testbin.Current(t), "install", target, "--evict", "--table=plain", "--resource", o.Resource)
	}
	if r := d.install(o); !r.Evict {
		t.Errorf("eviction is off: %v", r.Findings)
	}

	// A released client calls only fence.enter, and can be evicted.
	app.ok(begin + d.enter(42, "A") + write)
	manual.ok(d.takeOver(43, "A") + write + "; COMMIT")
	run(released, "raise", target, "--to=44")
	d.wantMark("A", "44")
	contract.PruneAfterRelease(t, d.contract(), released)
}
