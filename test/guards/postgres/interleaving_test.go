package postgres_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencepgx"
)

// levels are the isolation levels. Under the last two, a transaction with an outdated snapshot fails with 40001, and
// its retry gets the same result as a new transaction.
var levels = []string{"read committed", "repeatable read", "serializable"}

// eachLevel is for tests that do not run in parallel. The guard cannot tell which database a commit belongs to, so
// another test's commit can make it refuse a snapshot.
func eachLevel(t *testing.T, test func(t *testing.T, d *database, begin string, rc bool)) {
	shared := rows(t)
	for _, level := range levels {
		t.Run(level, func(t *testing.T) {
			d := &database{t, shared.name, shared.admin}
			d.reset()
			test(t, d, "begin isolation level "+level+"; ", level == levels[0])
		})
	}
}

func enter(token int) string {
	return fmt.Sprintf("select fence.enter('invoices/A', %d, 'h%[1]d'); ", token)
}

const write = "update invoices set amount = %d where id = 'A'; "

func set(amount int) string { return fmt.Sprintf(write, amount) }

// stale expects a token to be rejected as stale, at once or on the retry.
func stale(s *session, r *running, again string, rc bool) {
	s.d.t.Helper()
	err := r.ends()
	s.try("rollback")
	if !rc && state(err) == "40001" {
		err = s.try(again)
		s.try("rollback")
	}
	wantState(s.d.t, r.sql, err, "TF001")
}

// waited checks the result of a new token that had to wait for an older one. If its snapshot predates the wait, it must
// retry.
func waited(s *session, r *running, again string, rc bool) {
	s.d.t.Helper()
	if rc {
		r.ok()
		return
	}
	wantState(s.d.t, r.sql, r.ends(), "40001")
	s.try("rollback")
	s.ok(again)
}

// A transaction takes one advisory lock for each setting that holds claims. For a second resource in the same setting,
// the lock on the mark must suffice.
func TestRaiseWaitsWithoutTheAdvisoryLock(t *testing.T) {
	eachLevel(t, func(t *testing.T, d *database, begin string, rc bool) {
		other := d.text(`select n from (select 'other/' || g as n from generate_series(1, 10000) g) x where fence._slot(n) = fence._slot('invoices/A') limit 1`)
		a, b := d.app(), d.app()
		first := begin + "select fence.enter('" + other + "', 1); " + enter(41)
		a.ok(first + "commit")
		a.ok(first)
		r := b.start(begin + enter(42) + "commit").blocked()
		a.ok(set(41) + "commit")
		waited(b, r, begin+enter(42)+"commit", rc)
		a.fails(begin+enter(41), "TF001")
	})
}

// A forged claim of the current token is accepted: guards stop late writers, not malicious ones. Like any claim, it
// blocks a newer token until its transaction ends, and is rejected once it is stale.
func TestForgedClaimOfTheCurrentToken(t *testing.T) {
	eachLevel(t, func(t *testing.T, d *database, begin string, rc bool) {
		d.exec(forging)
		a, b, c := d.app(), d.app(), d.app()
		a.ok("begin; " + enter(41) + "commit")
		a.ok(begin + forge("invoices/A", 41) + set(41))
		c.ok(begin + "select count(*) from customers")
		r := b.start("begin; " + enter(42) + "commit").blocked()
		a.ok("commit")
		r.ok()
		again := begin + forge("invoices/A", 41) + "insert into lines values ('A', 10, 1)"
		stale(c, c.start(forge("invoices/A", 41)+"insert into lines values ('A', 10, 1)"), again, rc)
	})
}

// Token 42 was presented without a write, after 41 took its snapshot.
func TestOldSnapshotIsStale(t *testing.T) {
	eachLevel(t, func(t *testing.T, d *database, begin string, rc bool) {
		a, b := d.app(), d.app()
		a.ok("begin; " + enter(41) + "commit")
		a.ok(begin + "select count(*) from customers")
		b.ok("begin; " + enter(42) + "commit")
		again := begin + enter(41) + set(41)
		stale(a, a.start(enter(41)+set(41)), again, rc)
		d.want("select amount::text from invoices where id = 'A'", "0")
	})
}

// If 41 was admitted before its write began, 42 has to wait for its commit.
func TestRaiseWaitsBetweenClaimAndCommit(t *testing.T) {
	eachLevel(t, func(t *testing.T, d *database, begin string, rc bool) {
		a, b := d.app(), d.app()
		a.ok("begin; " + enter(41) + "commit")
		a.ok(begin + enter(41))
		r := b.start("begin; " + enter(42) + "commit").blocked()
		a.ok(set(41))
		a.ok("commit")
		r.ok()
		d.want("select amount::text from invoices where id = 'A'", "41")
		a.fails(begin+enter(41), "TF001")
	})
}

// Transactions that have waited together for an older token run concurrently once one of them has raised the mark.
func TestEqualTokensRunConcurrentlyAfterAWait(t *testing.T) {
	t.Parallel()
	d := rows(t)
	late := d.app()
	late.ok("begin; " + enter(40) + "commit; begin; " + enter(41) + set(41))
	var parallel []*running
	for range 3 {
		parallel = append(parallel, d.app().start("begin isolation level read committed; "+enter(42)).blocked())
	}
	late.ok("commit")
	parallel[0].ok() // it raised the mark, so it must commit first
	parallel[0].s.ok("commit")
	for _, r := range parallel[1:] { // while the others are open
		r.ok()
	}
}

func TestBusyAfterTheTimeout(t *testing.T) {
	t.Parallel()
	d := guarded(t)
	d.exec("alter function fence.enter(text, bigint, text) set lock_timeout = '50ms'")
	a, b := d.app(), d.app()
	a.ok("begin; " + enter(41) + set(41))
	e := b.fails("begin; "+enter(42), "55P03")
	if e.Where == "" {
		t.Error("nothing says where the lock timeout struck")
	}
	// The mark and the data share a transaction, so a writer that was not admitted has not raised the mark.
	a.ok("commit")
	d.wantMark("invoices/A", "41")
	b.ok("begin; " + enter(42) + set(42) + "commit")
}

func TestPreparedTransactionIsInFlight(t *testing.T) {
	t.Parallel()
	d := rows(t)
	a, b := d.app(), d.app()
	a.ok("begin; " + enter(41) + set(41) + "prepare transaction 'p-" + d.name + "'")
	r := b.start("begin; " + enter(42) + set(42) + "commit").blocked()
	a.ok("commit prepared 'p-" + d.name + "'")
	r.ok()
	d.want("select amount::text from invoices where id = 'A'", "42")
}

// Continuously overlapping writers of the old token do not starve a new token that uses one snapshot per transaction.
func TestRaiseWithASnapshotIsNotStarved(t *testing.T) {
	t.Parallel()
	d := rows(t)
	one, two, b := d.app(), d.app(), d.app()
	one.ok("begin; " + enter(41) + "commit; begin; " + enter(41))
	r := &running{b, "InTx", make(chan error, 1)}
	go func() {
		ctx := fence.WithToken(context.Background(), fence.Token{Resource: "invoices/A", Number: 42})
		r.err <- fencepgx.InTx(ctx, b.conn, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, set(42))
			return err
		})
	}()
	for open, next := one, two; ; open, next = next, open {
		r.blocked()
		late := next.start("begin; " + enter(41)).blocked()
		open.ok("commit")
		if err := late.ends(); err != nil {
			wantState(t, "a later 41", err, "TF001")
			break
		}
	}
	r.ok()
	d.want("select amount::text from invoices where id = 'A'", "42")
}

// Continuously overlapping writers of the old token do not starve the new one: later arrivals queue behind the raise.
func TestRaiseIsNotStarved(t *testing.T) {
	t.Parallel()
	for _, by := range []string{"enter", "raise"} {
		t.Run(by, func(t *testing.T) {
			d := rows(t)
			a, b, c := d.app(), d.app(), d.app()
			a.ok("begin; " + enter(41) + "commit")
			a.ok("begin; " + enter(41))
			var r *running
			if by == "enter" {
				r = b.start("begin; " + enter(42) + "commit").blocked()
			} else {
				admin := d.as("postgres")
				r = admin.start("select fence.raise('invoices/A', 42)").blocked()
			}
			late := c.start("begin; " + enter(41)).blocked()
			a.ok(set(41) + "commit")
			r.ok()
			wantState(t, "the later 41", late.ends(), "TF001")
		})
	}
}
