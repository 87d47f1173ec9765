package mysql_test

import (
	"database/sql"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencemysql"
	"github.com/highwater/highwater/fence/mysql"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/internal/mytest"
)

// impatient returns a guarded database on a server of its own. Its lock timeout, and so its grace period, is 1s.
func impatient(t *testing.T, options ...string) *database {
	d := unguardedOn(t, mytest.Start(t, options...))
	o := d.options("invoices", "id")
	o.LockTimeout, o.Maintainers = time.Second, []string{d.app + "@localhost"}
	d.install(o)
	return d
}

func (d *database) takeOver(token any, id string) string {
	return strings.Replace(d.enter(token, id), "fence.enter", "fence.take_over", 1)
}

// invoice adds a row that no other scenario uses, and returns a statement that changes it.
func (d *database) invoice(id string) (update string) {
	d.t.Helper()
	d.exec(begin + "CALL fence.maintenance('add'); INSERT INTO invoices (id, amount) VALUES ('" + id + "', 0); COMMIT")
	return "UPDATE invoices SET amount = amount + 1 WHERE id = '" + id + "'; "
}

func (s *session) id() (id string) {
	s.t.Helper()
	testkit.Must(s.t, s.conn.QueryRowContext(s.t.Context(), "SELECT CONNECTION_ID()").Scan(&id))
	return id
}

// together runs scenarios at once, however few tests may run in parallel: they mostly wait.
func together[T any](t *testing.T, d *database, scenarios map[string]T, run func(d *database, id string, scenario T)) {
	var all sync.WaitGroup
	n := 0
	for name, scenario := range scenarios {
		id := fmt.Sprint("S", n)
		n++
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				own := *d
				own.t = t
				run(&own, id, scenario)
			})
		})
	}
	all.Wait()
}

// status repeats until the result is as wanted, because a transaction must age before it is listed.
func (d *database) status(want func(mysql.State) bool) (s mysql.State) {
	d.t.Helper()
	testkit.Eventually(d.t, "the status to list a blocker", func() (err error) {
		time.Sleep(150 * time.Millisecond) // InnoDB refreshes its list only if nobody has read it for 0.1s
		s, err = mysql.Status(d.t.Context(), d.root)
		testkit.Must(d.t, err)
		if !want(s) {
			return fmt.Errorf("the status is %+v", s)
		}
		return nil
	})
	return s
}

func TestEvictsStalledHolder(t *testing.T) {
	t.Parallel()
	d := impatient(t)
	const old, next = 412_345_678_901_234, 412_345_678_901_235
	type stall func(d *database, s *session, id, update string)
	enters := func(token int64) stall {
		return func(d *database, s *session, id, update string) { s.ok(begin + d.enter(token, id) + update) }
	}
	scenarios := map[string]stall{
		"made the mark":          enters(old),
		"differs in ten digits":  enters(412_345_000_000_000),
		"differs in twelve":      enters(412_000_000_009_999),
		"has a much lower token": enters(7),
		"raised the mark": func(d *database, s *session, id, update string) {
			s.ok(begin + d.enter(5, id) + "COMMIT; " + begin + d.takeOver(old, id) + update)
		},
		"shared the mark": func(d *database, s *session, id, update string) {
			s.ok(begin + d.enter(old, id) + "COMMIT; " + begin + d.enter(old, id) + update)
		},
		"entered in a savepoint": func(d *database, s *session, id, update string) {
			s.ok(begin + "SAVEPOINT a; " + d.enter(old, id) + update + "RELEASE SAVEPOINT a")
		},
		"rolled back to a savepoint": func(d *database, s *session, id, _ string) {
			s.ok(begin + d.enter(old, id) + "COMMIT; " + begin + "INSERT INTO plain VALUES ('" + id + "', 0); " +
				"SAVEPOINT a; " + d.enter(old, id) + "ROLLBACK TO a")
		},
		"entered many resources": func(d *database, s *session, id, update string) {
			s.ok(begin + d.enter(next+9, id+"/first") + d.enter(old, id))
			for i := range 50 {
				s.ok(d.enter(next+i, fmt.Sprint(id, "/", i)))
			}
			s.ok(update)
		},
		"left before committing": func(d *database, s *session, id, update string) {
			s.ok(begin + d.enter(old, id) + update + "CALL fence.leave(); " + d.enter(old, id+"/other"))
		},
		"has autocommit off": func(d *database, s *session, id, update string) {
			s.ok("SET autocommit = 0; " + d.enter(old, id) + d.enter(old, id+"/other") + update)
		},
		"was rejected": func(d *database, s *session, id, _ string) {
			s.ok(begin + d.enter(old, id) + "COMMIT")
			s.fails("TF001", "", begin+d.enter(3, id))
		},
	}
	together(t, d, scenarios, func(d *database, id string, stall stall) {
		update := d.invoice(id)
		stalled, successor := d.as(d.app), d.as(d.app)
		stall(d, stalled, id, update)
		// The successor's earlier claim must survive the wait, also with autocommit off.
		earlier := d.invoice(id + "e")
		successor.ok("SET autocommit = 0; " + d.takeOver(next, id+"e") + d.takeOver(next, id) + earlier + update + "COMMIT")
		if err := stalled.try("COMMIT"); err == nil {
			d.t.Error("the stalled holder committed")
		}
		d.want("SELECT amount FROM invoices WHERE id = '"+id+"'", "1")
		d.wantMark(id, fmt.Sprint(next))
	})
	if s, err := mysql.Status(t.Context(), d.root); err != nil || !s.Evict || s.Evictions != int64(len(scenarios)) {
		t.Errorf("status %+v, %v", s, err)
	}
}

// In each scenario another account's transaction blocks token 42, so that it looks for sessions to evict.
func TestEvictionSparesOtherSessions(t *testing.T) {
	t.Parallel()
	d := impatient(t)
	const unrelated = "SELECT * FROM plain LOCK IN SHARE MODE; "
	together(t, d, map[string]func(d *database, id string) string{
		"another resource": func(d *database, id string) string { return begin + d.enter(41, id+"x") },
		"a committed claim": func(d *database, id string) string {
			return begin + d.enter(41, id) + "COMMIT; " + begin + unrelated
		},
		"a claim that was rolled back": func(d *database, id string) string {
			return begin + d.enter(41, id) + "ROLLBACK; " + begin + unrelated
		},
		"a claim of an earlier transaction": func(d *database, id string) string {
			return begin + d.enter(41, id) + "COMMIT; " + begin + d.enter(41, id+"x")
		},
		"an earlier claim with autocommit off": func(d *database, id string) string {
			return "SET autocommit = 0; " + d.enter(41, id) + "COMMIT; " + d.enter(41, id+"x")
		},
		"maintenance after a claim": func(d *database, id string) string {
			return begin + d.enter(41, id) + "CALL fence.maintenance('test'); "
		},
		"a claim in maintenance": func(d *database, id string) string {
			return begin + "CALL fence.maintenance('test'); " + d.enter(41, id)
		},
		"a distributed transaction": func(d *database, id string) string {
			return begin + d.enter(41, id+"x") + "COMMIT; XA START 'x'; " + d.enter(41, id+"y")
		},
	}, func(d *database, id string, script func(*database, string) string) {
		blocking, bystander := d.session(), d.as(d.app)
		blocking.ok(begin + d.enter(41, id) + "COMMIT")
		bystander.ok(script(d, id))
		blocking.ok(begin + d.enter(41, id))
		d.as(d.app).fails("HY000", "fence busy token=42 resource="+d.name+"/"+id, begin+d.takeOver(42, id))
		bystander.ok("DO 0")
		blocking.ok("COMMIT")
	})
	// Here the session that must be spared is the one that blocks.
	together(t, d, map[string]func(d *database, s *session, id string){
		"an equal token":  func(d *database, s *session, id string) { s.ok(begin + d.enter(42, id)) },
		"a higher token":  func(d *database, s *session, id string) { s.ok(begin + d.enter(10_000_041, id)) },
		"lower and equal": func(d *database, s *session, id string) { s.ok(begin + d.enter(41, id) + d.enter(42, id)) },
		"a stale successor": func(d *database, s *session, id string) {
			s.ok(begin + d.enter(50, id) + "COMMIT")
			s.fails("TF001", "", begin+d.enter(41, id))
			s.ok("SELECT * FROM fence.high_water WHERE resource = '" + d.name + "/" + id + "' FOR UPDATE")
		},
		"an unprepared distributed transaction": func(d *database, s *session, id string) {
			s.ok("XA START 'y'; " + d.enter(41, id))
		},
	}, func(d *database, id string, block func(*database, *session, string)) {
		blocking := d.session()
		block(d, blocking, "T"+id)
		d.session().fails("HY000", "fence busy", begin+d.takeOver(42, "T"+id))
		blocking.ok("DO 0")
	})
}

// A session can take any named lock, but cannot make another session look like a holder.
func TestEvictionIgnoresForgedAnnouncements(t *testing.T) {
	t.Parallel()
	d := impatient(t)
	bystander, blocking := d.as(d.app), d.session()
	bystander.ok(begin + d.enter(41, "B"))
	blocking.ok(begin + d.enter(41, "A"))
	var slot string
	testkit.Must(t, bystander.conn.QueryRowContext(t.Context(), "SELECT @fence_slot").Scan(&slot))
	forger := d.as(d.app)
	for _, prefix := range []string{"", "000", "0000000", "00000000000", "000000000000041"} {
		forger.ok(fmt.Sprintf("DO GET_LOCK(CONCAT('%s', LEFT(SHA2('%s/A', 256), 40), '%s'), 0)", slot, d.name, prefix))
	}
	d.as(d.app).fails("HY000", "fence busy", begin+d.takeOver(42, "A"))
	bystander.ok("COMMIT")
	forger.ok("DO 0")
}

func TestEvictionWithDefaultOptions(t *testing.T) {
	t.Parallel()
	d := guardedOn(t, mytest.Start(t))
	app := d.server.Open(t, d.app, d.name)
	update := func(tx *sql.Tx) error {
		_, err := tx.Exec("UPDATE invoices SET amount = amount + 1 WHERE id = 'A'")
		return err
	}
	old := fence.WithToken(t.Context(), fence.Token{Resource: d.name + "/A", Number: 41})
	err := fencemysql.InTx(old, app, nil, func(tx *sql.Tx) error {
		if err := update(tx); err != nil {
			return err
		}
		began := time.Now()
		next := fence.WithToken(t.Context(), fence.Token{Resource: d.name + "/A", Number: 42})
		if err := fencemysql.InTx(next, app, nil, update); err != nil {
			t.Error(err)
		}
		if waited := time.Since(began); waited < time.Second { // MySQL's timeouts are accurate to a second
			t.Errorf("evicted after %s", waited)
		}
		return nil
	})
	evicted, ok := errors.AsType[*fence.EvictedError](err)
	if !ok || evicted.InDoubt || evicted.Token != 41 || !errors.Is(err, fence.ErrFenced) || old.Err() == nil {
		t.Errorf("the evicted holder got %v", err)
	}
	d.want("SELECT amount FROM invoices WHERE id = 'A'", "1")
}

func TestRaiseEvictsLowerTokens(t *testing.T) {
	t.Parallel()
	d := guardedOn(t, mytest.Start(t))
	for _, resource := range []string{d.name + "/A", ""} {
		stalled, bystander := d.as(d.app), d.as(d.app)
		to := lease.Token(1000 - len(resource))
		stalled.ok(begin + d.enter(to-1, "A") + write)
		bystander.ok(begin + "UPDATE plain SET amount = 1")
		if _, err := mysql.Raise(t.Context(), d.root, resource, to); err != nil {
			t.Fatal(err)
		}
		if err := stalled.try("COMMIT"); err == nil {
			t.Error("the stalled holder committed")
		}
		bystander.ok("COMMIT")
		d.wantMark("A", to.String())
	}
}

// The timeout rolls back the successor's earlier writes, so it must not continue as if they were there.
func TestEvictionWithRollbackOnTimeout(t *testing.T) {
	t.Parallel()
	d := impatient(t, "--innodb-rollback-on-timeout")
	d.as(d.app).ok(begin + d.enter(41, "A") + write)
	successor := d.as(d.app)
	successor.fails("HY000", "fence busy", begin+"UPDATE plain SET amount = 1; "+d.takeOver(42, "A"))
	successor.ok(begin + d.takeOver(42, "A") + write + "; COMMIT")
	d.want("SELECT amount FROM plain", "0")
}

// No replica is connected, so a commit waits until semi-synchronous replication is turned off.
func TestCommittingSessionIsNotEvicted(t *testing.T) {
	t.Parallel()
	d := impatient(t, "--log-bin", "--server-id=1", "--log-bin-trust-function-creators")
	d.exec("GRANT /*M! CONNECTION ADMIN */ /*!80000 CONNECTION_ADMIN */ ON *.* TO " + d.app + "@localhost")
	d.account("other", "SELECT, UPDATE")
	d.exec("GRANT EXECUTE ON PROCEDURE fence.enter TO other@localhost")
	semisync := "SET GLOBAL rpl_semi_sync_master_"
	if !d.server.MariaDB() {
		d.exec("INSTALL PLUGIN rpl_semi_sync_source SONAME 'semisync_source.so'")
		semisync = "SET GLOBAL rpl_semi_sync_source_"
	}
	for i, account := range []string{d.app, "other"} { // the successor cannot see what the second does
		old, token := d.as(account), 41+2*i
		id := old.id()
		d.exec(semisync + "wait_point = AFTER_SYNC; " + semisync + "timeout = 600000; " + semisync + "enabled = ON")
		commit := old.start(begin + d.enter(token, "A") + "UPDATE invoices SET amount = amount + 1 WHERE id = 'A'; COMMIT")
		d.status(func(s mysql.State) bool {
			return slices.ContainsFunc(s.Blockers, func(b fence.Blocker) bool {
				return b.Session == id && strings.Contains(b.End, "committing")
			})
		})
		successor := d.as(d.app)
		successor.fails("HY000", "fence busy", begin+d.takeOver(token+1, "A"))
		successor.ok("ROLLBACK")
		d.want("SELECT amount FROM invoices WHERE id = 'A'", fmt.Sprint(i))
		d.exec(semisync + "enabled = OFF")
		if err := <-commit; err != nil {
			t.Error(err)
		}
	}
}

// Percona XtraDB Cluster refuses named locks with error 1105. Here a function takes their place, and fails with that
// error, which an evicting guard must survive, or with another, which shows that it was called at all.
func TestWritesNeedNoNamedLocks(t *testing.T) {
	t.Parallel()
	d := unguardedOn(t, mytest.Start(t))
	for number, noEvict := range map[int]bool{1105: false, 30000: true} {
		o := d.options("invoices", "id")
		o.Writers, o.NoTransaction, o.NoEvict = []string{d.app + "@localhost"}, true, noEvict
		script, err := mysql.Plan(o)
		testkit.Must(t, err)
		d.exec(regexp.MustCompile(`(GET_LOCK|RELEASE_LOCK|IS_USED_LOCK)\(([^'])`).ReplaceAllString(script,
			"fence.refused() + $1($2"))
		d.exec(fmt.Sprintf(`DROP FUNCTION IF EXISTS fence.refused; CREATE FUNCTION fence.refused() RETURNS INT NO SQL
			BEGIN SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = %d; RETURN 0; END`, number))
		app := d.as(d.app)
		for _, start := range []string{begin, begin, "SET autocommit = 0; "} {
			app.ok(start + d.takeOver(42, "A") + d.enter(42, "B") + write + "; COMMIT")
		}
	}
}
