package postgres_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/postgres"
	"github.com/highwater/highwater/internal/hint"
	"github.com/highwater/highwater/internal/testkit"
)

// evicting is a database whose invoices are guarded with eviction, by a superuser or by tabowner.
func evicting(t *testing.T, installer string, timeout time.Duration) *database {
	t.Helper()
	d := owned(t)
	d.admin = d.as(installer).conn
	d.install(t, postgres.InstallOptions{
		Table: "invoices", Resource: "'invoices/' || id", LockTimeout: timeout, AllowInsert: true,
		Maintainers: []string{"app"},
	})
	return d
}

func claim(resource string, token int) string {
	return fmt.Sprintf("select fence.enter('%s', %d); ", resource, token)
}

// crowd claims enough resources that a transaction's further claims are announced in bulk.
func crowd(prefix string, token int) string {
	return fmt.Sprintf("select fence.enter_many(jsonb_object_agg('%s/' || g, %d)) from generate_series(1, 200) g; ",
		prefix, token)
}

// stall leaves a transaction of app open.
func (d *database) stall(sql string) *session {
	d.t.Helper()
	s := d.app()
	s.ok("begin; " + sql)
	return s
}

func (s *session) wantEnded(what string) {
	s.d.t.Helper()
	if err := s.try("commit"); err == nil || !s.conn.IsClosed() {
		s.d.t.Errorf("%s: the session was not ended: %v", what, err)
	}
}

func (d *database) status() postgres.State {
	d.t.Helper()
	s, err := postgres.Status(d.t.Context(), d.admin)
	testkit.Must(d.t, err)
	return s
}

func (d *database) wantEvictions(n int) {
	d.t.Helper()
	if got := d.status().Evictions; got != int64(n) {
		d.t.Errorf("%d evictions, want %d", got, n)
	}
}

func TestSuccessorEvictsEveryKindOfOlderClaim(t *testing.T) {
	// Not parallel: each subtest holds over 20 sessions.
	for _, installer := range []string{"postgres", "tabowner"} {
		t.Run(installer, func(t *testing.T) {
			t.Parallel()
			d := evicting(t, installer, long)
			stalled := map[string]*session{}
			for name, c := range map[string]struct {
				mark          int
				before, after string
			}{
				"first":           {},
				"raised":          {mark: 40},
				"shared":          {mark: 41},
				"savepoint":       {40, "savepoint s; ", ""},
				"released":        {41, "savepoint s; ", "release s; "},
				"bulk-first":      {0, crowd("a", 50), ""},
				"bulk-raised":     {40, crowd("b", 7), ""},
				"bulk-shared":     {41, crowd("c", 41) + "savepoint s; ", "release s; "},
				"before-the-bulk": {41, "", crowd("d", 50)},
			} {
				resource := "invoices/" + name
				if c.mark > 0 {
					d.exec(claim(resource, c.mark))
				}
				stalled[resource] = d.stall(c.before + claim(resource, 41) + c.after +
					"insert into invoices values ('" + name + "', 41)")
			}
			second := d.stall(claim("invoices/shared", 41))
			var successors []*running
			for resource := range stalled {
				successors = append(successors, d.app().start(claim(resource, 42)+
					"insert into invoices values ('"+strings.TrimPrefix(resource, "invoices/")+"', 42)"))
			}
			successors = append(successors, d.app().start(claim("invoices/shared", 42))) // counted once
			for _, r := range successors {
				r.ok()
			}
			for resource, s := range stalled {
				s.wantEnded(resource)
				d.app().fails(claim(resource, 41), "TF001")
			}
			second.wantEnded("the second sharer")
			d.want("select count(*)::text from invoices where amount = 42", itoa(uint32(len(stalled))))
			d.wantEvictions(len(stalled) + 1)
		})
	}
}

func TestOnlyAnOlderClaimOfTheResourceIsEvicted(t *testing.T) {
	// Not parallel: it holds about 30 sessions.
	d := evicting(t, "postgres", 2500*time.Millisecond)
	const twin, other = "invoices/21899", "invoices/166532"
	d.want(fmt.Sprintf("select (hashtext('%s') = hashtext('%s'))::text", twin, other), "true")
	d.exec(claim(twin, 41) + claim(other, 41) + claim("locked", 41) + claim("left", 41) + claim("past", 50))
	spared := []*session{
		d.stall(claim(twin, 41)),
		d.stall(crowd("near", 41)),
		d.stall("update plain set amount = 1; select pg_advisory_xact_lock_shared(41)"),
		d.stall(crowd("left", 41) + "savepoint s; " + claim("left", 41) + "rollback to s"),
		d.stall(claim("past", 50)),
	}
	d.app().fails(claim("past", 49), "TF001")
	victims := []*session{d.stall(claim(other, 41)), d.stall(claim("left", 41))}
	admitted := []*running{d.app().start(claim(other, 42)), d.app().start(claim("left", 42))}

	locker := d.as("postgres")
	locker.ok("begin; select from fence.high_water where resource = 'locked' for update")
	spared = append(spared, locker)
	busy := []*running{d.as("postgres").start(claim("locked", 42))}
	for resource, sql := range map[string]string{
		"equal":        claim("equal", 42),
		"higher":       claim("higher", 43),
		"bulk-equal":   crowd("e", 41) + claim("bulk-equal", 42),
		"bulk-higher":  crowd("f", 41) + claim("bulk-higher", 43),
		"renewed":      claim("renewed", 41) + claim("renewed", 43),
		"bulk-renewed": claim("bulk-renewed", 41) + crowd("g", 41) + claim("bulk-renewed", 42),
		"maintained":   "select fence.maintenance('fix'); " + claim("maintained", 41),
		"invoices/new": "insert into invoices values ('new')",
	} {
		spared = append(spared, d.stall(sql))
		busy = append(busy, d.as("postgres").start(claim(resource, 42)))
	}
	for _, r := range busy {
		wantState(t, r.sql, r.ends(), "55P03")
	}
	for i, r := range admitted {
		r.ok()
		victims[i].wantEnded(r.sql)
	}
	for _, s := range spared {
		s.ok("commit")
	}
	d.wantEvictions(len(victims))
}

func TestEvictionWaitsForTheGracePeriod(t *testing.T) {
	t.Parallel()
	d := evicting(t, "postgres", long)
	old := d.stall(enter(41) + set(41))
	began := time.Now()
	d.app().ok("begin; " + enter(42) + "rollback")
	if waited := time.Since(began); waited < 2*time.Second {
		t.Errorf("evicted after %v", waited)
	}
	old.wantEnded("41")
	d.wantEvictions(1) // although the successor rolled back
}

func TestShortLockTimeoutEvictsOnARetry(t *testing.T) {
	t.Parallel()
	d := evicting(t, "postgres", 200*time.Millisecond)
	began := time.Now()
	old, successor := d.stall(enter(41)), d.app()
	for err := successor.try(enter(42)); err != nil; err = successor.try(enter(42)) {
		if state(err) != "55P03" || time.Since(began) > long {
			t.Fatal(err)
		}
	}
	if waited := time.Since(began); waited < 2*time.Second {
		t.Errorf("evicted after %v", waited)
	}
	old.wantEnded("41")
}

func TestOlderClaimQueuedBehindTheSuccessorIsEvictedToo(t *testing.T) {
	t.Parallel()
	d := evicting(t, "postgres", long)
	d.exec(enter(41))
	first := d.stall(enter(41))
	successor := d.app().start(enter(42) + set(42)).blocked()
	queued := d.app().start("begin; " + enter(41))
	successor.ok()
	first.wantEnded("the first")
	if queued.ends() == nil {
		queued.s.wantEnded("the queued one")
	}
}

func TestBatchEvictsSeveralHolders(t *testing.T) {
	t.Parallel()
	d := evicting(t, "postgres", long)
	olds := []*session{d.stall(claim("r/1", 41)), d.stall(claim("r/150", 41)), d.stall(claim("r/99", 41))}
	d.app().ok(crowd("r", 42))
	for _, s := range olds {
		s.wantEnded("41")
	}
	d.want("select count(*)::text from fence.high_water where token = 42", "200")
}

func TestEvictionKeepsAnOutdatedSnapshotFromWriting(t *testing.T) {
	t.Parallel()
	d := evicting(t, "postgres", long)
	d.exec(enter(41))
	old, successor := d.stall(enter(41)), d.app()
	successor.fails("begin isolation level repeatable read; "+enter(42), "40001")
	old.wantEnded("41")
	successor.ok(enter(42)) // seals
	successor.ok("begin isolation level repeatable read; " + enter(42) + set(42) + "commit")
}

func TestRaiseEvictsLowerTokensOnly(t *testing.T) {
	t.Parallel()
	for _, resource := range []string{"invoices/A", ""} {
		t.Run(resource, func(t *testing.T) {
			t.Parallel()
			d := evicting(t, "postgres", long)
			d.exec(claim("newer", 50) + claim("invoices/A", 41) + crowd("a", 50))
			newer := d.stall(claim("newer", 50) + crowd("a", 50))
			olds := []*session{d.stall(claim("invoices/A", 41)), d.stall(crowd("a", 50) + claim("invoices/A", 41))}
			if n, err := postgres.Raise(t.Context(), d.admin, resource, 50); n != 1 || err != nil {
				t.Fatal(n, err)
			}
			for _, s := range olds {
				s.wantEnded("41")
			}
			newer.ok("commit")
		})
	}
}

func TestEvictionWorksBehindPgBouncer(t *testing.T) {
	t.Parallel()
	d := evicting(t, "tabowner", long)
	url := server.Bouncer(t, 2, "app")("app", d.name)
	old, successor := d.dial(url), d.dial(url)
	old.ok("begin; " + enter(41) + set(41))
	successor.ok(enter(42) + set(42))
	old.wantEnded("41")
	d.want("select amount::text from invoices where id = 'A'", "42")
}

func TestOwnerCannotEvictAnotherRoleByRaising(t *testing.T) {
	t.Parallel()
	d := evicting(t, "tabowner", long)
	old := d.stall(enter(41))
	_, err := postgres.Raise(t.Context(), d.admin, "invoices/A", 42)
	if !errors.Is(err, fence.ErrBusy) {
		t.Fatal(err)
	}
	pid := itoa(old.conn.PgConn().PID())
	wantText(t, hint.Of(err), "Session "+pid+" of role app")
	if b := d.status().Blockers; len(b) != 1 || b[0].Session != pid {
		t.Errorf("blockers %+v", b)
	}
	old.ok("commit")
}

// The standby is absent, so a commit waits until it is cancelled. It has its own server, because that is a setting of
// the whole server.
func TestCommittingSessionIsNotEvicted(t *testing.T) {
	superusers, owners := evicting(t, "postgres", 2100*time.Millisecond), evicting(t, "tabowner", 2100*time.Millisecond)
	signaller := "signaller_" + owners.name
	superusers.exec("create role " + signaller + " login in role pg_signal_backend")
	for _, d := range []*database{superusers, owners} {
		d.install(t, postgres.InstallOptions{Table: "invoices", Resource: "'invoices/' || id",
			LockTimeout: 2100 * time.Millisecond, Writers: []string{"app", signaller}})
	}
	primary := server.Standby(t)
	primary.Promote(t)
	t.Parallel() // only now, because the standby would copy the databases of all parallel tests
	admin := primary.Connect(t, "postgres", "postgres")
	exec(t, admin, "alter system set synchronous_standby_names = 'absent'")
	primary.Restart(t)

	for i, c := range []struct {
		d                     *database
		successor, sql, cause string
	}{
		{superusers, "app", "begin; %s; commit", "is committing"},
		{superusers, signaller, "%s", "is committing"},
		{owners, "app", "%s", "is committing"},
		{owners, signaller, "begin; %s; commit", "may be committing.*pg_read_all_stats"},
	} {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			d := &database{t, c.d.name, primary.Connect(t, "postgres", c.d.name)}
			as := func(role string) *session { return &session{d, primary.Connect(t, role, d.name)} }
			id, old := fmt.Sprint("S", i), as("app")
			pid := itoa(old.conn.PgConn().PID())
			commit := old.start(fmt.Sprintf(c.sql, claim("invoices/"+id, 41)+"insert into invoices values ('"+id+"')"))
			d.until("select wait_event from pg_stat_activity where pid = "+pid, "SyncRep")

			busy := as(c.successor).fails("begin; "+claim("invoices/"+id, 42), "55P03")
			wantText(t, busy.Hint, "Session "+pid+" .*"+c.cause)
			d.want("select count(*)::text from invoices where id = '"+id+"'", "0")
			if b := as("postgres"); c.d == superusers && !slices.ContainsFunc((&database{t, d.name, b.conn}).status().Blockers,
				func(b fence.Blocker) bool { return b.Session == pid && strings.Contains(b.End, "committing") }) {
				t.Error("status does not say that the session is committing")
			}
			d.exec("select pg_cancel_backend(" + pid + ")")
			commit.ok()
		})
	}
}

func TestGuardThatDoesNotEvictNeedsNoAccessToSessions(t *testing.T) {
	t.Parallel()
	d := unguarded(t)
	d.install(t, postgres.InstallOptions{Table: "invoices", Resource: "'invoices/' || id", NoEvict: true,
		LockTimeout: 100 * time.Millisecond})
	d.exec("revoke all on pg_stat_activity, pg_locks from public; " +
		"revoke all on function pg_stat_clear_snapshot, pg_terminate_backend from public")
	old := d.stall(enter(41) + set(41))
	wantText(t, d.app().fails(enter(42), "55P03").Message, "^fence busy")
	old.ok("commit")
}
