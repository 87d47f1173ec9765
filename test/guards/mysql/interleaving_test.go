package mysql_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/highwater/highwater/internal/testkit"
)

var levels = []string{"READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"}

// each runs a test at every isolation level, with two sessions.
func each(t *testing.T, test func(t *testing.T, d *database, a, b *session)) {
	d := guarded(t)
	for _, level := range levels {
		t.Run(level, func(t *testing.T) {
			d := *d
			d.t = t
			d.exec("UPDATE fence.high_water SET token = token + 1000, holder = NULL WHERE resource LIKE '" + d.name + "/%'")
			test(t, &d, d.as(d.app).at(level), d.as(d.app).at(level))
		})
	}
}

const write = "UPDATE invoices SET amount = amount + 1 WHERE id = 'A'"

// of returns an update whose value identifies its writer.
func of(token int) string {
	return fmt.Sprintf("UPDATE invoices SET amount = %d WHERE id = 'A'; ", token)
}

// tokens returns two tokens above all earlier ones.
func (d *database) tokens() (a, b int) {
	mark := 0
	fmt.Sscan(d.text("SELECT MAX(token) FROM fence.high_water WHERE resource LIKE '"+d.name+"/%'"), &mark)
	return mark + 1, mark + 2
}

func end(t testing.TB, what string, done <-chan error, state, text string) {
	t.Helper()
	wantError(t, what, <-done, state, text)
}

func (d *database) wantAmount(token int) {
	d.t.Helper()
	d.want("SELECT amount FROM invoices WHERE id = 'A'", fmt.Sprint(token))
}

// After a rollback to a savepoint, A holds only the lock of the row check.
func TestNewTokenWaitsForACheckedRow(t *testing.T) {
	each(t, func(t *testing.T, d *database, a, b *session) {
		ta, tb := d.tokens()
		a.ok(begin + d.enter(ta, "A") + "COMMIT; " + begin + "SAVEPOINT s; " + d.enter(ta, "A") + "ROLLBACK TO SAVEPOINT s; " + of(ta))
		done := b.waits(begin + d.enter(tb, "A") + of(tb) + "COMMIT")
		a.ok("COMMIT")
		end(t, "B", done, "", "")
		d.wantAmount(tb)
	})
}

// A's snapshot is older than B's commit.
func TestOlderSnapshotCannotReviveAStaleToken(t *testing.T) {
	each(t, func(t *testing.T, d *database, a, b *session) {
		ta, tb := d.tokens()
		b.ok(begin + d.enter(ta, "A") + "COMMIT")
		a.ok("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION WITH CONSISTENT SNAPSHOT; SELECT * FROM plain")
		b.ok(begin + d.enter(tb, "A") + "COMMIT")
		err := a.try(d.enter(ta, "A"))
		if outdated(err) { // and so is every token
			a.ok("ROLLBACK")
			a.fails("TF002", "", write)
			return
		}
		wantError(t, "late", err, "TF001", fmt.Sprint("high_water=", tb))
		a.fails("TF002", "", write)
		a.ok("ROLLBACK")
		// An old snapshot does not hide the newer mark from the larger token either.
		a.ok("START TRANSACTION WITH CONSISTENT SNAPSHOT; SELECT * FROM plain")
		b.ok(begin + d.enter(tb+1, "A") + "COMMIT")
		a.ok(d.enter(tb+1, "A") + of(tb+1) + "COMMIT")
		d.wantAmount(tb + 1)
	})
}

// Sessions that have used XA wait for each other without a deadlock.
func TestEqualTokensOfDistributedTransactions(t *testing.T) {
	d := guarded(t)
	d.session().ok(begin + d.enter(42, "A") + "COMMIT")
	var writers sync.WaitGroup
	for w := range 4 {
		s := d.session()
		s.ok(fmt.Sprintf("XA START 'w%d'; XA END 'w%[1]d'; XA ROLLBACK 'w%[1]d'", w))
		writers.Go(func() {
			for n := range 30 {
				start, end := begin, "COMMIT"
				if w < 2 {
					start, end = fmt.Sprintf("XA START '%d.%d'; ", w, n), fmt.Sprintf("XA END '%d.%d'; XA PREPARE '%[1]d.%[2]d'; XA COMMIT '%[1]d.%[2]d'", w, n)
				}
				if err := s.try(fmt.Sprintf("%s%sUPDATE invoices SET amount = amount + 1 WHERE id = 'A'; %s", start, d.enter(42, "A"), end)); err != nil {
					t.Errorf("writer %d: %v", w, err)
					return
				}
			}
		})
	}
	writers.Wait()
	d.wantAmount(120)
}

// The mark and the session's own lock timeout are unchanged afterwards.
func TestBusyAfterTheLockTimeout(t *testing.T) {
	d := guarded(t)
	o := d.options("invoices", "id")
	o.LockTimeout = 1e9
	d.install(o)
	a, b := d.session(), d.session()
	a.ok(begin + d.enter(41, "A") + of(41))
	b.ok("SET SESSION innodb_lock_wait_timeout = 17")
	b.fails("HY000", "fence busy token=42 resource="+d.name+"/A", begin+d.enter(42, "A"))
	b.fails("TF002", "", "UPDATE `rows` SET v = 9 WHERE invoice = 'A' AND n = 2")
	d.wantMark("A", "")
	a.ok("COMMIT")
	b.ok(d.enter(42, "A") + of(42) + "COMMIT")
	d.wantAmount(42)
	var wait int
	if err := b.conn.QueryRowContext(t.Context(), "SELECT @@innodb_lock_wait_timeout").Scan(&wait); err != nil || wait != 17 {
		t.Errorf("innodb_lock_wait_timeout is %d (%v)", wait, err)
	}
}

// That holds across a restart.
func TestPreparedTransactionBlocksTheNextToken(t *testing.T) {
	d := guarded(t)
	a, b := d.session(), d.session()
	a.ok("XA START 'x'; " + d.enter(41, "A") + of(41) + "XA END 'x'; XA PREPARE 'x'")
	done := b.waits(begin + d.enter(42, "A") + of(42) + "COMMIT")
	a.ok("XA COMMIT 'x'")
	end(t, "B", done, "", "")
	d.wantAmount(42)

	a.ok("XA START 'y'; " + d.enter(42, "A") + "UPDATE `rows` SET v = 9 WHERE invoice = 'A'; XA END 'y'; XA PREPARE 'y'")
	server.Crash(t)
	b = d.session()
	done = b.waits(begin + d.enter(43, "A") + of(43) + "COMMIT")
	d.session().ok("XA COMMIT 'y'")
	end(t, "B", done, "", "")
	d.wantAmount(43)

	// So does one that rolled its claim back to a savepoint.
	a = d.session()
	a.ok("XA START 'z'; SAVEPOINT s; " + d.enter(43, "A") + "ROLLBACK TO SAVEPOINT s; " + of(44) + "XA END 'z'; XA PREPARE 'z'")
	done = b.waits(begin + d.enter(44, "A") + "COMMIT")
	a.ok("XA COMMIT 'z'")
	end(t, "B", done, "", "")

	// That includes a claim that created the mark, which another transaction has since created again.
	a = d.session()
	a.ok("XA START 'a'; SAVEPOINT s; " + d.enter(1, "new") + "ROLLBACK TO SAVEPOINT s")
	b.ok("XA START 'b'; " + d.enter(1, "new") + "XA END 'b'; XA PREPARE 'b'; XA COMMIT 'b'")
	a.ok("INSERT INTO invoices (id) VALUES ('new'); XA END 'a'; XA PREPARE 'a'")
	done = b.waits(begin + d.enter(2, "new") + "COMMIT")
	a.ok("XA COMMIT 'a'")
	end(t, "B", done, "", "")

	// So does one that uses a leftover claim after the session's counters, which identify MariaDB's transactions, were
	// reset.
	if server.MariaDB() {
		a = d.session()
		const reset = "FLUSH STATUS; XA START 'c'; "
		a.ok(reset + d.enter(44, "A") + "XA END 'c'; XA PREPARE 'c'; XA COMMIT 'c'; " + reset + of(45) + "XA END 'c'; XA PREPARE 'c'")
		done = b.waits(begin + d.enter(45, "A") + "COMMIT")
		a.ok("XA COMMIT 'c'")
		end(t, "B", done, "", "")
	}
}

// The writers ignore all errors. None may see what a larger token has written.
func TestRandomWritersNeverSeeALargerTokensWrite(t *testing.T) {
	d := guarded(t)
	const set, caught = "UPDATE invoices SET number = IF(amount > v, 666, number), amount = v WHERE id = 'A'; ", "BEGIN DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END; "
	d.exec("CREATE FUNCTION in_function(v INT) RETURNS INT DETERMINISTIC " + caught + set + "RETURN 1; END; " +
		"CREATE PROCEDURE in_procedure(v INT) " + caught + set + set + "END; GRANT EXECUTE ON " + d.name + ".* TO " + d.app + "@localhost")
	pick := func(of ...string) string { return of[rand.N(len(of))] }
	var newest atomic.Int64
	newest.Store(3)
	var writers sync.WaitGroup
	for writer := range 6 {
		s := d.as(d.app)
		writers.Go(func() {
			for n := range testkit.ByTier(t, 0, 25, 100) {
				token := int(newest.Load() - rand.N[int64](3))
				if rand.N(4) == 0 {
					token = int(newest.Add(1))
				}
				enter, id := d.enter(token, "A"), fmt.Sprintf("'%d.%d'", writer, n)
				write := func() string {
					return pick(strings.ReplaceAll(set, " v", fmt.Sprint(" ", token)), fmt.Sprintf("DO in_function(%d)", token), fmt.Sprintf("CALL in_procedure(%d)", token))
				}
				for _, step := range []string{
					"SET SESSION TRANSACTION ISOLATION LEVEL " + pick(levels...), pick("START TRANSACTION", "SET autocommit = 0", "XA START "+id),
					"SAVEPOINT s", enter, pick("ROLLBACK TO SAVEPOINT s", "DO 1"), write(), write(),
					"XA END " + id, "XA PREPARE " + id, pick("COMMIT", "ROLLBACK"), "XA COMMIT " + id, "XA ROLLBACK " + id, "SET autocommit = 1",
				} {
					s.try(step)
				}
			}
		})
	}
	writers.Wait()
	d.want("SELECT amount > 3 AND number = 1 FROM invoices WHERE id = 'A'", "1")
}
