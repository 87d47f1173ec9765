//go:build kubernetes

package tests

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/fence/fencesqlite"
	"github.com/highwater/highwater/fence/sqlite"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/kube"
	"github.com/highwater/highwater/lease"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

func testACleanShutdownHandsOverAtOnce(t *testing.T, s *site) {
	s.install(t)
	// Neither a second attempt nor an expiry happens within the test's patience.
	slow := leaderelection.LeaderElectionConfig{
		LeaseDuration: time.Hour, RenewDeadline: 30 * time.Minute, RetryPeriod: 10 * time.Minute, ReleaseOnCancel: true,
	}
	first := s.replica(t, kube.Config{})
	leader := campaign(t, first, slow)
	await(t, "a leader", leader.elected)

	quitter := campaign(t, s.replica(t, kube.Config{}), slow)
	s.hw.awaitStandby(t, s.name)
	quitter.cancel()
	await(t, "a standby to stop", quitter.stopped)

	standby := campaign(t, s.replica(t, kube.Config{}), slow)
	s.hw.awaitStandby(t, s.name)
	began := time.Now()
	leader.cancel()
	await(t, "the successor", standby.elected)
	t.Logf("the handover took %v", time.Since(began))
	wantError(t, s.create(t.Context(), first.config, "late"), kube.ErrNotLeader)
}

func testALostLeaseStopsTheElector(t *testing.T, s *site) {
	s.install(t)
	quick := leaderelection.LeaderElectionConfig{LeaseDuration: 8 * time.Second, RenewDeadline: time.Second, RetryPeriod: 100 * time.Millisecond}
	r := s.replica(t, kube.Config{})
	e := campaign(t, r, quick)
	await(t, "a leader", e.elected)
	work, done := r.Context(t.Context())
	defer done()
	s.revoke(t)
	await(t, "the elector to stop although the lease is free", e.stopped)
	await(t, "the work's context to end", work.Done())
	err := s.create(t.Context(), r.config, "late")
	wantError(t, err, kube.ErrNotLeader)
	wantError(t, err, lease.ErrLeaseLost)

	e = campaign(t, r, quick)
	await(t, "a second leadership", e.elected)
	wantError(t, s.create(context.WithoutCancel(work), r.config, "late"), kube.ErrNotLeader)
	must(t, s.create(t.Context(), r.config, "new"))

	// Without ReleaseOnCancel, the lease of a stopped elector must not be renewed.
	e.cancel()
	await(t, "the elector to stop", e.stopped)
	wantError(t, r.ended(), kube.ErrNotLeader)
	await(t, "a successor", campaign(t, s.replica(t, kube.Config{}), usual).elected)
}

type reconcileFunc func(context.Context, string) (int, error)

func (f reconcileFunc) Reconcile(ctx context.Context, request string) (int, error) {
	return f(ctx, request)
}

func testAReconcilersContextFencesADatabase(t *testing.T, s *site) {
	s.install(t)
	ctx := t.Context()
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "guarded.db")+"?_txlock=immediate&_pragma=busy_timeout(30000)")
	must(t, err)
	defer db.Close()
	must(t, errorOf(db.ExecContext(ctx, "CREATE TABLE notes (note TEXT)")))
	must(t, errorOf(sqlite.Install(ctx, db, sqlite.InstallOptions{Table: "notes", Resource: "'controllers/" + s.name + "'"})))
	save := func(r replica, note string) error {
		return errorOf(kube.Reconciler(r.Lock, reconcileFunc(func(ctx context.Context, note string) (int, error) {
			return 0, fencesqlite.InTx(ctx, db, func(tx *sql.Tx) error {
				return errorOf(tx.ExecContext(ctx, "INSERT INTO notes VALUES (?)", note))
			})
		})).Reconcile(ctx, note))
	}

	old, successor := s.takeOver(t), s.replica(t, kube.Config{Seal: fencesqlite.Guard(db)})
	wantError(t, save(successor, "standby"), kube.ErrNotLeader)
	must(t, save(old, "first"))
	must(t, old.ended())
	s.revoke(t)
	must(t, successor.acquire(t, 60))
	wantError(t, save(old, "stale"), fence.ErrFenced)
	wantError(t, old.ended(), fence.ErrFenced)
	must(t, save(successor, "second"))
	var notes string
	must(t, db.QueryRowContext(ctx, "SELECT group_concat(note, ' ' ORDER BY rowid) FROM notes").Scan(&notes))
	if notes != "first second" {
		t.Errorf("the table has %q", notes)
	}
}

// behindAProxy returns a replica whose requests to Highwater go to intercept first, and continue if that returns true.
func (s *site) behindAProxy(t *testing.T, intercept func(*http.Request) bool) replica {
	target, err := url.Parse(s.hw.endpoints[0])
	must(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept(r) {
			forward.ServeHTTP(w, r)
			return
		}
		io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
		<-r.Context().Done()
	}))
	t.Cleanup(proxy.Close)
	proxied := *s
	proxied.hw = &highwater{endpoints: []string{proxy.URL}}
	return proxied.replica(t, kube.Config{Unguarded: true})
}

// testACutOffElectorStopsBeforeItsSuccessorStarts checks what a Kubernetes Lease gives to work that no guard covers.
func testACutOffElectorStopsBeforeItsSuccessorStarts(t *testing.T, s *site) {
	var cut atomic.Bool
	timing := usual
	timing.RenewDeadline, timing.RetryPeriod = 7*time.Second, time.Second // leaves room for a busy machine
	leader := campaign(t, s.behindAProxy(t, func(*http.Request) bool { return !cut.Load() }), timing)
	await(t, "a leader", leader.elected)
	standby := campaign(t, s.replica(t, kube.Config{Unguarded: true}), timing)
	s.hw.awaitStandby(t, s.name)
	cut.Store(true)
	await(t, "the successor", standby.elected)
	select {
	case <-leader.stopped:
	default:
		t.Error("both electors lead")
	}
}

func testAShutdownDuringARenewalReleases(t *testing.T, s *site) {
	renewing := make(chan struct{}, 1)
	slow := leaderelection.LeaderElectionConfig{
		LeaseDuration: time.Hour, RenewDeadline: 30 * time.Minute, RetryPeriod: 10 * time.Minute, ReleaseOnCancel: true,
	}
	leader := campaign(t, s.behindAProxy(t, func(r *http.Request) bool {
		if r.Method == http.MethodPut {
			select {
			case renewing <- struct{}{}:
			default:
			}
		}
		return r.Method != http.MethodPut
	}), slow)
	await(t, "a renewal", renewing)
	leader.cancel()
	await(t, "the successor", campaign(t, s.replica(t, kube.Config{Unguarded: true}), slow).elected)
}

// testReplicasWithOneIdentityElectOneLeader is the case of pods on the host's network, which share its name.
func testReplicasWithOneIdentityElectOneLeader(t *testing.T, s *site) {
	config := kube.Config{Identity: "node", Unguarded: true}
	first, second := s.replica(t, config), s.replica(t, config)
	await(t, "a leader", campaign(t, first, usual).elected)
	twin := campaign(t, second, usual)
	s.hw.awaitStandby(t, s.name)
	wantError(t, second.ended(), kube.ErrNotLeader)
	twin.cancel()
	await(t, "the standby to stop", twin.stopped)
	must(t, errorOf(s.hw.Get(t.Context(), first.Describe())))
}

// watchedLock counts the reads that find a holder.
type watchedLock struct {
	resourcelock.Interface
	refusals atomic.Int32
}

func (l *watchedLock) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	record, raw, err := l.Interface.Get(ctx)
	if err == nil && record.HolderIdentity != "" {
		l.refusals.Add(1)
	}
	return record, raw, err
}

func (l *watchedLock) awaitRefusals(t *testing.T) {
	testkit.Eventually(t, "three refusals", func() error {
		if l.refusals.Load() < 3 {
			return errors.New("the candidate does not wait for the Lease")
		}
		return nil
	})
}

func testMigrationNeverHasTwoLeaders(t *testing.T, s *site) {
	timing := usual
	timing.RetryPeriod = 200 * time.Millisecond
	onLease := func(identity string) *watchedLock {
		return &watchedLock{Interface: leaseLock(s.account, s.namespace, identity)}
	}
	waits := func(e elector, what string) {
		select {
		case <-e.elected:
			t.Fatalf("%s leads too", what)
		default:
		}
	}

	v1 := campaign(t, onLease("v1"), timing)
	await(t, "the version with a Lease", v1.elected)
	s.install(t)
	s.dropSharedMark(t) // as if no leader had tested the guard
	previous := onLease("v2")
	both := s.replica(t, kube.Config{MigrateFrom: previous})
	v2 := campaign(t, both, timing)
	previous.awaitRefusals(t)
	waits(v2, "the version with both locks")
	must(t, s.create(t.Context(), s.account, "object"))

	v1.cancel()
	await(t, "the version with both locks", v2.elected)
	must(t, s.write(t.Context(), both.config, "object", "v2"))
	must(t, mentions(s.write(t.Context(), s.account, "object", "v1"), "fence token required"))
	straggler := onLease("straggler")
	v1 = campaign(t, straggler, timing)
	straggler.awaitRefusals(t)
	waits(v1, "the version with a Lease")
	v1.cancel()
	await(t, "the rollout", v1.stopped)

	v3 := campaign(t, s.replica(t, kube.Config{}), timing)
	s.hw.awaitStandby(t, s.name)
	waits(v3, "the version without a Lease")
	v2.cancel()
	await(t, "the version without a Lease", v3.elected)
	await(t, "the version with both locks to stop", v2.stopped)

	// With no Lease at all, the version with both locks waits for Highwater, and then creates one.
	s.Kubectl(t, "-n", s.namespace, "delete", "lease/leader")
	v2 = campaign(t, s.replica(t, kube.Config{MigrateFrom: onLease("rollback")}), timing)
	s.hw.awaitStandby(t, s.name)
	waits(v2, "the version with both locks")
	v3.cancel()
	await(t, "the rollback", v2.elected)
	if record, _, err := onLease("").Get(t.Context()); err != nil || record.HolderIdentity != "rollback" {
		t.Errorf("the Lease is %v, %v", record, err)
	}
}

func testWritesStopAtTheDeadline(t *testing.T, s *site) {
	r := s.replica(t, kube.Config{Unguarded: true})
	must(t, r.acquire(t, 5))
	must(t, s.create(t.Context(), r.config, "object"))
	node := s.hw.nodes.Process(0)
	testkit.Pause(t, node.Pid())
	defer node.Signal(syscall.SIGCONT)
	time.Sleep(5 * time.Second) // the TTL: no renewal that was sent before the stop lasts longer
	err := s.write(t.Context(), r.config, "object", "late")
	wantError(t, err, kube.ErrNotLeader)
	wantError(t, err, lease.ErrLeaseLost)
}
