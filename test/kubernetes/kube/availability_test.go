//go:build kubernetes

package tests

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/internal/testkit/clustertest"
	"github.com/highwater/highwater/kube"
	"github.com/highwater/highwater/lease"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"k8s.io/klog/v2"
	"k8s.io/klog/v2/ktesting"
)

// breakable returns a site whose requests to Kubernetes go to fault while the flag is set.
func (s *site) breakable(fault interceptor) (*site, *atomic.Bool) {
	broken := new(atomic.Bool)
	return s.through(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		if broken.Load() {
			return fault(r, next)
		}
		return next.RoundTrip(r)
	}), broken
}

func hang(r *http.Request, _ http.RoundTripper) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func (s *site) awaitEmptyQueue(t *testing.T) {
	clustertest.AwaitWaiters(t, s.hw.Client, "controllers/"+s.name, 0)
}

func testALeaderThatCannotReachKubernetesStepsDown(t *testing.T, s *site) {
	s.install(t)
	remote, cut := s.breakable(hang)
	timing := usual
	timing.RenewDeadline, timing.RetryPeriod = 7*time.Second, time.Second // leaves room for a busy machine
	leader := campaign(t, remote.replica(t, kube.Config{}), timing)
	await(t, "a leader", leader.elected)
	standby := campaign(t, s.replica(t, kube.Config{}), timing)
	s.hw.awaitStandby(t, s.name)
	cut.Store(true)
	await(t, "the successor", standby.elected)
	select {
	case <-leader.stopped:
	default:
		t.Error("both electors lead")
	}
}

func testARenewalNeedsCredentialsAndEtcd(t *testing.T, s *site) {
	remote, expired := s.breakable(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer expired")
		return next.RoundTrip(r)
	})
	r := remote.replica(t, kube.Config{Unguarded: true})
	must(t, r.acquire(t, 600))
	renew := func() error { return r.acquire(t, 600) }
	expired.Store(true)
	must(t, mentions(renew(), "Unauthorized"))
	expired.Store(false)
	must(t, renew())

	testkit.Pause(t, s.Etcd.Pid)
	defer s.Etcd.Signal(syscall.SIGCONT)
	testkit.Eventually(t, "a renewal to fail", func() error { return mentions(renew(), "/livez: 500") })
	must(t, s.Etcd.Signal(syscall.SIGCONT))
	testkit.Eventually(t, "a renewal to succeed", renew)
}

func testALeaderOutlastsOneHungRequest(t *testing.T, s *site) {
	var hangNext atomic.Bool
	r := s.through(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		if hangNext.Swap(false) {
			return hang(r, next)
		}
		return next.RoundTrip(r)
	}).replica(t, kube.Config{Unguarded: true})
	record := resourcelock.LeaderElectionRecord{HolderIdentity: r.Identity(), LeaseDurationSeconds: 60}
	must(t, r.Update(t.Context(), record))
	hangNext.Store(true)
	renewing, cancel := context.WithTimeout(t.Context(), usual.RenewDeadline)
	defer cancel()
	wantError(t, r.Update(renewing, record), context.DeadlineExceeded)
	must(t, r.Update(renewing, record))
}

func testAStuckElectorLosesTheLease(t *testing.T, s *site) {
	stuck := s.replica(t, kube.Config{Unguarded: true})
	must(t, stuck.acquire(t, 4))
	work, done := stuck.Context(t.Context())
	defer done()
	await(t, "the successor", campaign(t, s.replica(t, kube.Config{Unguarded: true}), usual).elected)
	await(t, "the work to end", work.Done())
	wantError(t, context.Cause(work), lease.ErrLeaseLost)
}

func testAStandbyThatCannotReachKubernetesLeavesTheQueue(t *testing.T, s *site) {
	must(t, s.replica(t, kube.Config{Unguarded: true}).acquire(t, 3600))
	remote, cut := s.breakable(hang)
	campaign(t, remote.replica(t, kube.Config{Unguarded: true}), usual)
	s.hw.awaitStandby(t, s.name)
	cut.Store(true)
	s.awaitEmptyQueue(t)
	cut.Store(false)
	s.hw.awaitStandby(t, s.name)
}

func testAStandbyLogsThatItCannotReachHighwater(t *testing.T, s *site) {
	logger := ktesting.NewLogger(ktesting.NopTL{}, ktesting.NewConfig(ktesting.BufferLogs(true)))
	var up atomic.Bool
	r, elected := s.behindAProxy(t, func(*http.Request) bool { return up.Load() }), make(chan error, 1)
	go func() {
		record := resourcelock.LeaderElectionRecord{HolderIdentity: r.Identity(), LeaseDurationSeconds: 60}
		elected <- r.Update(klog.NewContext(t.Context(), logger), record)
	}()
	testkit.Eventually(t, "the standby to log its errors", func() error {
		log := logger.GetSink().(ktesting.Underlier).GetBuffer().String()
		if strings.Count(log, "Cannot reach Highwater") < 2 || !strings.Contains(log, "127.0.0.1") {
			return fmt.Errorf("the log is %q, want repeated errors that name the endpoint", log)
		}
		return nil
	})
	up.Store(true)
	must(t, await(t, "the election", elected))
}

func testAFrozenStandbyLeavesTheQueue(t *testing.T, s *site) {
	must(t, s.replica(t, kube.Config{Unguarded: true}).acquire(t, 3600))
	address, _ := s.startSlowNetwork(t)
	frozen := start(t, nil, os.Args[0], "leader", address, s.name, s.hw.endpoints[0])
	testkit.Eventually(t, "a wait of 5 s", func() error { // the client first learns that the node allows refreshes
		if queue, err := s.hw.Queue(t.Context(), "controllers/"+s.name); len(queue) == 0 || queue[0].Waited < 5*time.Second {
			return fmt.Errorf("the queue is %v, %v", queue, err)
		}
		return nil
	})
	testkit.Pause(t, frozen.Cmd.Process.Pid)
	s.awaitEmptyQueue(t)
	must(t, frozen.Cmd.Process.Signal(syscall.SIGCONT))
	s.hw.awaitStandby(t, s.name)
}

func testAFailedTakeoverDoesNotFenceTheOldVersion(t *testing.T, s *site) {
	s.install(t)
	wantNoMark := func() {
		t.Helper()
		if mark := s.Kubectl(t, "-n", s.namespace, "get", "serviceaccount/highwater-"+s.name,
			"-o", "jsonpath={.metadata.annotations.highwater/"+s.name+"}"); mark != "" {
			t.Fatalf("nobody has led, but the shared mark is %s", mark)
		}
		must(t, s.create(t.Context(), s.account, "object", "All"))
	}
	s.dropSharedMark(t) // as if no leader had tested the guard
	refused := errors.New("wrong database password")
	r := s.replica(t, kube.Config{
		MigrateFrom: leaseLock(s.account, s.namespace, "v2"), Seal: fence.SealFunc(func(context.Context) error { return refused }),
	})
	wantError(t, r.Create(t.Context(), resourcelock.LeaderElectionRecord{HolderIdentity: "v2", LeaseDurationSeconds: 3600}), refused)
	await(t, "the old version", campaign(t, leaseLock(s.account, s.namespace, "v1"), usual).elected)
	wantNoMark()

	s.Kubectl(t, "delete", "validatingadmissionpolicybinding/highwater."+s.name+".object")
	testkit.Eventually(t, "the missing binding to be noticed", func() error {
		s.dropSharedMark(t)
		return mentions(s.tryToLead(t, 60), ".object is not in effect")
	})
	wantNoMark()
}

// decorateAccounts installs a policy such as a platform team's.
func (s *site) decorateAccounts(t *testing.T) {
	s.Apply(t, fmt.Sprintf(`
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: %[1]s-team}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %[1]s}}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [serviceaccounts], operations: [CREATE, UPDATE]}]
  reinvocationPolicy: Never
  mutations:
    - patchType: ApplyConfiguration
      applyConfiguration: {expression: 'Object{metadata: Object.metadata{labels: {"team": "a"}, annotations: {"owner": "a"}}}'}
    - patchType: JSONPatch
      jsonPatch: {expression: '[JSONPatch{op: "add", path: "/imagePullSecrets", value: [{"name": "registry"}]}]'}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: %[1]s-team}
spec: {policyName: %[1]s-team}`, s.namespace))
	testkit.Eventually(t, "the team's policy", func() error {
		return mentions(errors.New(s.Kubectl(t, "-n", s.namespace, "create", "serviceaccount", "probe", "--dry-run=server", "-o", "yaml")), "team: a")
	})
}

func testAPolicyThatChangesAccountsDoesNotPreventElections(t *testing.T, s *site) {
	s.install(t)
	s.decorateAccounts(t)
	must(t, s.tryToLead(t, 60))
}
