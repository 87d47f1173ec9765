package contract

import (
	"database/sql"
	"database/sql/driver"
	"fmt"
	"strings"

	"github.com/highwater/highwater/internal/testkit"
)

// interleave runs each order of two transactions at each isolation level.
func interleave(g *guard) {
	for name, scenario := range map[string]func(g *guard, a, b session){
		"NewerTokenWaitsForAnOpenWriter":        newerTokenWaitsForAnOpenWriter,
		"OlderTokenWaitsAndIsStale":             olderTokenWaitsAndIsStale,
		"RolledBackRaiseLeavesNoMark":           rolledBackRaiseLeavesNoMark,
		"OneHoldersTransactionsRunConcurrently": oneHoldersTransactionsRunConcurrently,
		"ConcurrentRaisesDoNotDeadlock":         concurrentRaisesDoNotDeadlock,
		"OtherResourcesAreNotBlocked":           otherResourcesAreNotBlocked,
		"ReadAfterTheClaimSeesOlderWrites":      readAfterTheClaimSeesOlderWrites,
	} {
		for _, level := range g.Isolation {
			g.run(name+"/"+level.Level.String(), func(g *guard) { scenario(g, g.session(level), g.session(level)) })
		}
	}
}

// session is a connection of the writer, whose transactions have one isolation level.
type session struct {
	Isolation
	g    *guard
	conn *sql.Conn
}

func (g *guard) session(level Isolation) session {
	conn, err := g.Writer.Conn(g.t.Context())
	testkit.Must(g.t, err)
	g.t.Cleanup(func() {
		if g.t.Failed() { // the connection's transaction may be open
			_ = conn.Raw(func(any) error { return driver.ErrBadConn })
		}
		conn.Close()
	})
	return session{level, g, conn}
}

func (s session) ok(script string) { s.g.t.Helper(); s.g.must(script, tryOn(s.conn, script)) }

// waiter is the start of a transaction that waits for a lock.
type waiter struct {
	session
	script string
	done   chan error
}

// waits begins a transaction in the background, and returns once the transaction waits for a lock.
func (s session) waits(body string) waiter {
	s.g.t.Helper()
	w := waiter{s, s.Begin + body, make(chan error, 1)}
	go func() { w.done <- tryOn(s.conn, w.script) }()
	testkit.Until(s.g.t, w.script+" to wait for a lock", func() bool { return len(w.done) > 0 || s.g.Waiting() })
	if len(w.done) > 0 {
		s.g.t.Fatalf("%s returned %v, want it to wait", w.script, <-w.done)
	}
	return w
}

// result waits for the transaction's outcome. Like the Go helpers, it retries once if the snapshot was outdated. missed
// says that an early snapshot may have missed a write, so that the guard must refuse the first attempt.
func (w waiter) result(missed bool) error {
	w.g.t.Helper()
	err := <-w.done
	if w.Outdated != "" && strings.Contains(fmt.Sprint(err), w.Outdated) {
		return tryOn(w.conn, w.script)
	}
	if missed && w.EarlySnapshot {
		w.g.t.Errorf("%s returned %v after a wait, want %s", w.script, err, w.Outdated)
	}
	return err
}

func (w waiter) succeeds(missed bool) { w.g.t.Helper(); w.g.must(w.script, w.result(missed)) }

// marked returns three invoices, keyed by their marks. On them, token 41 creates the mark, raises it, or equals it.
func (g *guard) marked() map[int64]invoice {
	all := map[int64]invoice{0: g.invoice(), 40: g.invoice(), 41: g.invoice()}
	g.ok(g.tx(all[40].claim(40) + all[41].claim(41)))
	return all
}

func newerTokenWaitsForAnOpenWriter(g *guard, a, b session) {
	for _, bothWrite := range []bool{true, false} { // if not, only the guard can order the transactions
		for mark, i := range g.marked() {
			older, newer, want := i.claim(41), i.claim(42), 41
			if bothWrite {
				older, newer, want = older+i.set(1), newer+i.set(42), 42
			}
			a.ok(a.Begin + older)
			w := b.waits(newer + "COMMIT")
			a.ok(i.set(41) + "COMMIT")
			w.succeeds(mark == 41)
			g.want(i.amount(), want)
			g.want(i.mark(), "42 h42")
			g.fails(a.Begin+i.claim(41)+"COMMIT", i.stale(41, 42))
		}
	}
}

func olderTokenWaitsAndIsStale(g *guard, a, b session) {
	for _, i := range g.marked() {
		b.ok(b.Begin + i.claim(42) + i.set(42))
		w := a.waits(i.claim(41) + i.set(41) + "COMMIT")
		b.ok("COMMIT")
		g.wantRefusal(w.script, w.result(false), i.stale(41, 42))
		g.want(i.amount(), 42)
	}
}

// The older token continues, even if its transaction could see the uncommitted raise.
func rolledBackRaiseLeavesNoMark(g *guard, a, b session) {
	for mark, i := range g.marked() {
		b.ok(b.Begin + i.claim(42) + i.set(42))
		w := a.waits(i.claim(41) + i.set(41) + "COMMIT")
		b.ok("ROLLBACK")
		w.succeeds(mark == 40)
		g.want(i.amount(), 41)
		g.want(i.mark(), "41 h41")
		b.ok(b.Begin + i.claim(42) + i.set(42) + "COMMIT")
		g.want(i.amount(), 42)
	}
}

func oneHoldersTransactionsRunConcurrently(g *guard, a, b session) {
	i := g.invoice()
	g.ok(g.tx(i.claim(42)))
	a.ok(a.Begin + i.claim(42) + i.addItem())
	b.ok(b.Begin + i.claim(42) + i.addItem())
	a.ok(i.set(42) + i.addItem() + "COMMIT")
	b.ok(i.addItem() + "COMMIT")
	g.want(i.items(), 4)
}

// Two transactions of the new holder both find the older mark. The first raises the mark, and the second waits for the
// first. Upgrading a shared lock would deadlock here.
func concurrentRaisesDoNotDeadlock(g *guard, a, b session) {
	i := g.invoice()
	g.ok(g.tx(i.claim(41)))
	a.ok(a.Begin + i.claim(42) + i.addItem())
	w := b.waits(i.claim(42) + i.addItem() + "COMMIT")
	a.ok("COMMIT")
	w.succeeds(false)
	g.want(i.items(), 2)
}

// A locked mark blocks no other resource, not even a new resource whose mark is next to the locked mark in the index.
func otherResourcesAreNotBlocked(g *guard, a, b session) {
	i, other := g.invoice(), g.invoice()
	g.ok(g.tx(other.claim(7)))
	a.ok(a.Begin + i.claim(41) + i.set(41))
	w := b.waits(i.claim(42) + "COMMIT")
	g.ok(g.tx(other.claim(7) + other.set(7)))
	g.ok(g.tx(invoice{g, i.id + " after"}.claim(1) + invoice{g, " before " + i.id}.claim(1)))
	a.ok("COMMIT")
	w.succeeds(false)
}

// A read after the claim sees the earlier holder's writes, even if the claim had to wait within the same transaction.
func readAfterTheClaimSeesOlderWrites(g *guard, a, b session) {
	i := g.invoice()
	g.ok(g.tx(i.claim(41) + i.set(100)))
	a.ok(a.Begin + i.claim(41) + i.set(105))
	w := b.waits(i.claim(42))
	a.ok("COMMIT")
	w.succeeds(true)
	var read int
	g.must(i.amount(), b.conn.QueryRowContext(g.t.Context(), i.amount()).Scan(&read))
	b.ok(i.set(read+7) + "COMMIT")
	g.want(i.amount(), 112)
}
