//go:build kubernetes

package tests

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/kube"
	"github.com/highwater/highwater/lease"
	"github.com/highwater/highwater/test/kubernetes/controlplane"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
)

type siteTest struct {
	name string
	run  func(*testing.T, *site)
}

// runOnSites shares one control plane among the tests, each of which has a namespace and a guard of its own.
func runOnSites(t *testing.T, options controlplane.Options, tests []siteTest) {
	t.Parallel()
	plane := controlplane.Start(t, options)
	hw := startHighwater(t, 1)
	plane.Apply(t, widgetDefinition)
	plane.Kubectl(t, "wait", "--for=condition=Established", "--timeout=2m", "crd/widgets.example.com")
	for i, test := range tests {
		t.Run(test.name, func(t *testing.T) { test.run(t, newSite(t, plane, hw, fmt.Sprint("test", i), fmt.Sprint("test", i))) })
	}
}

// TestWithoutOtherControllers has a control plane in which only the tests change objects.
func TestWithoutOtherControllers(t *testing.T) {
	runOnSites(t, controlplane.Options{}, []siteTest{
		{"RequestsBehaveAsWithoutTheGuard", testRequestsBehaveAsWithoutTheGuard},
		{"AnOrphanStaysFenced", testAnOrphanStaysFenced},
		{"AMalformedTokenIsDenied", testAMalformedTokenIsDenied},
		{"OnlyWritesThroughAProxyAreFenced", testOnlyWritesThroughAProxyAreFenced},
		{"ABusyObjectCanBeScaled", testABusyObjectCanBeScaled},
		{"ThrottlingIsRetried", testThrottlingIsRetried},
		{"ASealedProtobufStatusIsWritten", testASealedProtobufStatusIsWritten},
		{"ANewCustomResourceCanBeWritten", testANewCustomResourceCanBeWritten},
		{"ALeaderThatCannotReachKubernetesStepsDown", testALeaderThatCannotReachKubernetesStepsDown},
		{"ARenewalNeedsCredentialsAndEtcd", testARenewalNeedsCredentialsAndEtcd},
		{"ALeaderOutlastsOneHungRequest", testALeaderOutlastsOneHungRequest},
		{"AStuckElectorLosesTheLease", testAStuckElectorLosesTheLease},
		{"AStandbyThatCannotReachKubernetesLeavesTheQueue", testAStandbyThatCannotReachKubernetesLeavesTheQueue},
		{"AStandbyLogsThatItCannotReachHighwater", testAStandbyLogsThatItCannotReachHighwater},
		{"AFrozenStandbyLeavesTheQueue", testAFrozenStandbyLeavesTheQueue},
		{"AFailedTakeoverDoesNotFenceTheOldVersion", testAFailedTakeoverDoesNotFenceTheOldVersion},
		{"APolicyThatChangesAccountsDoesNotPreventElections", testAPolicyThatChangesAccountsDoesNotPreventElections},
		{"TheReleasedGuardWorksAndCanBeUpgraded", testTheReleasedGuardWorksAndCanBeUpgraded},
		{"TheReleasedLibraryWorks", testTheReleasedLibraryWorks},
	})
}

func TestControllerWritesAreFenced(t *testing.T) {
	runOnSites(t, controlplane.Options{APIServers: 2, Controllers: true}, []siteTest{
		{"ALeadersWritesLeaveItsMark", testALeadersWritesLeaveItsMark},
		{"TheGuardChangesOnlyTheMark", testTheGuardChangesOnlyTheMark},
		{"ASealCausesNoConflict", testASealCausesNoConflict},
		{"AnOlderTokenCannotChangeWhatTheSuccessorWrote", testAnOlderTokenCannotChangeWhatTheSuccessorWrote},
		{"TheSharedMarkFencesCreatesAndUntouchedObjects", testTheSharedMarkFencesCreatesAndUntouchedObjects},
		{"AdmittedRequestsThatTheGuardCannotStop", testAdmittedRequestsThatTheGuardCannotStop},
		{"TheSharedMarkReachesEveryAPIServer", testTheSharedMarkReachesEveryAPIServer},
		{"PodsAndClusterScopedObjectsAreFenced", testPodsAndClusterScopedObjectsAreFenced},
		{"OthersAreNotFenced", testOthersAreNotFenced},
		{"AnIncompleteGuardStopsOnlyTheController", testAnIncompleteGuardStopsOnlyTheController},
		{"TheGuardGrantsNothingElse", testTheGuardGrantsNothingElse},
		{"BadMarksCanBeRepaired", testBadMarksCanBeRepaired},
		{"TwoControllersShareAnObject", testTwoControllersShareAnObject},
		{"AStandbyOnlyReads", testAStandbyOnlyReads},
		{"ACleanShutdownHandsOverAtOnce", testACleanShutdownHandsOverAtOnce},
		{"WritesStopAtTheDeadline", testWritesStopAtTheDeadline},
		{"ALostLeaseStopsTheElector", testALostLeaseStopsTheElector},
		{"ACutOffElectorStopsBeforeItsSuccessorStarts", testACutOffElectorStopsBeforeItsSuccessorStarts},
		{"AShutdownDuringARenewalReleases", testAShutdownDuringARenewalReleases},
		{"ReplicasWithOneIdentityElectOneLeader", testReplicasWithOneIdentityElectOneLeader},
		{"AReconcilersContextFencesADatabase", testAReconcilersContextFencesADatabase},
		{"MigrationNeverHasTwoLeaders", testMigrationNeverHasTwoLeaders},
		{"APausedLeaderWritesLateWithALease", func(t *testing.T, s *site) { testAPausedLeader(t, s, false) }},
		{"APausedLeaderIsFenced", func(t *testing.T, s *site) { testAPausedLeader(t, s, true) }},
		{"TheExampleElectsAcrossClusters", testTheExampleElectsAcrossClusters},
	})
}

const currentGuard = "../../../kube/guard.yaml"

const widgetDefinition = `
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
      subresources: {status: {}, scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}}
`

const account = `
apiVersion: v1
kind: List
items:
  - {apiVersion: v1, kind: Namespace, metadata: {name: NAMESPACE}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: ACCOUNT, namespace: NAMESPACE}}
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: Role
    metadata: {name: ACCOUNT, namespace: NAMESPACE}
    rules:
      - apiGroups: ["*"]
        resources: [configmaps, leases, deployments, widgets, resourceclaims, services/proxy, "*/status", "*/scale"]
        verbs: ["*"]
  - apiVersion: rbac.authorization.k8s.io/v1
    kind: RoleBinding
    metadata: {name: ACCOUNT, namespace: NAMESPACE}
    roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: ACCOUNT}
    subjects: [{kind: ServiceAccount, name: ACCOUNT, namespace: NAMESPACE}]
`

// site is where one controller runs. Its name is that of the service account, the lock and the guard.
type site struct {
	*controlplane.Plane
	hw              *highwater
	namespace, name string
	admin, account  *rest.Config
	guardFile       string
}

func newSite(t *testing.T, plane *controlplane.Plane, hw *highwater, namespace, name string) *site {
	s := &site{Plane: plane, hw: hw, namespace: namespace, name: name, guardFile: currentGuard, admin: load(t, plane.Servers[0].Kubeconfig)}
	s.Apply(t, strings.NewReplacer("NAMESPACE", namespace, "ACCOUNT", name).Replace(account))
	s.account = rest.AnonymousClientConfig(s.admin)
	s.account.BearerToken = s.Token(t, namespace, name)
	testkit.Eventually(t, "the account's permissions", func() error {
		_, err := s.configMaps(s.account).List(t.Context(), metav1.ListOptions{})
		return err
	})
	return s
}

func load(t *testing.T, kubeconfig string) *rest.Config {
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	must(t, err)
	config.QPS = -1
	return config
}

// guardManifest fills in the names as the manual does.
func guardManifest(t *testing.T, file, name, namespace string) string {
	text, err := os.ReadFile(file)
	must(t, err)
	return strings.NewReplacer("GUARD_NAME", name, "CONTROLLER_NAMESPACE", namespace, "CONTROLLER_ACCOUNT", name).
		Replace(string(text))
}

// manifest also guards widgets.
func (s *site) manifest(t *testing.T) string {
	return strings.Replace(guardManifest(t, s.guardFile, s.name, s.namespace), "[apps], resources: [deployments,",
		"[apps, example.com], resources: [widgets, widgets/*, deployments,", 1)
}

// install applies the guard, and returns when it works.
func (s *site) install(t *testing.T) {
	s.Apply(t, s.manifest(t))
	s.awaitGuard(t)
}

// awaitGuard waits until the API server has loaded the guard.
func (s *site) awaitGuard(t *testing.T) {
	t.Helper()
	testkit.Eventually(t, "the guard to take effect", func() error { return s.tryToLead(t, 60) })
}

// tryToLead acquires and releases the lock.
func (s *site) tryToLead(t *testing.T, seconds int) error {
	r := s.replica(t, kube.Config{})
	if err := r.acquire(t, seconds); err != nil {
		return err
	}
	return r.Update(t.Context(), resourcelock.LeaderElectionRecord{})
}

// configMaps uses Protobuf, unlike the dynamic client of other tests.
func (s *site) configMaps(config *rest.Config) typedcorev1.ConfigMapInterface {
	return kubernetes.NewForConfigOrDie(config).CoreV1().ConfigMaps(s.namespace)
}

func (s *site) create(ctx context.Context, config *rest.Config, name string, dryRun ...string) error {
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}}
	_, err := s.configMaps(config).Create(ctx, object, metav1.CreateOptions{DryRun: dryRun})
	return err
}

func (s *site) write(ctx context.Context, config *rest.Config, name, value string) error {
	_, err := s.configMaps(config).Patch(ctx, name, types.MergePatchType,
		fmt.Appendf(nil, `{"data":{"value":%q}}`, value), metav1.PatchOptions{})
	return err
}

// dropSharedMark leaves only the objects' own marks, as on an API server whose cache lags.
func (s *site) dropSharedMark(t *testing.T) {
	_, err := kubernetes.NewForConfigOrDie(s.admin).CoreV1().ServiceAccounts(s.namespace).Patch(t.Context(),
		"highwater-"+s.name, types.MergePatchType, []byte(`{"metadata":{"annotations":null}}`), metav1.PatchOptions{})
	must(t, err)
	testkit.Eventually(t, "the shared mark to be dropped", func() error { return s.create(t.Context(), s.account, "probe", metav1.DryRunAll) })
}

type replica struct {
	*kube.Lock
	config *rest.Config // wrapped
}

func (s *site) replica(t *testing.T, config kube.Config) replica {
	config.Name, config.Client = s.name, client.Config{Endpoints: s.hw.endpoints}
	lock, err := kube.NewLock(config)
	must(t, err)
	t.Cleanup(func() { lock.Close() })
	return replica{lock, lock.Wrap(s.account)}
}

func (r replica) acquire(t *testing.T, seconds int) error {
	return r.Update(t.Context(), resourcelock.LeaderElectionRecord{HolderIdentity: r.Identity(), LeaseDurationSeconds: seconds})
}

// ended returns why the replica does not lead, or nil.
func (r replica) ended() error {
	ctx, done := r.Context(context.Background())
	defer done()
	return context.Cause(ctx)
}

func (s *site) revoke(t *testing.T) {
	_, err := s.hw.Revoke(t.Context(), lease.RevokeRequest{Resource: "controllers/" + s.name})
	if !errors.Is(err, lease.ErrNotHeld) {
		must(t, err)
	}
}

// takeOver elects a new leader. The previous one still believes that it leads, because no elector renews its lease.
func (s *site) takeOver(t *testing.T) replica {
	t.Helper()
	s.revoke(t)
	r := s.replica(t, kube.Config{})
	must(t, r.acquire(t, 3600))
	return r
}

func (s *site) token(t *testing.T) string {
	held, err := s.hw.Get(t.Context(), "controllers/"+s.name)
	must(t, err)
	return fmt.Sprint(int64(held.Token))
}

// usual has the timing of most controllers.
var usual = leaderelection.LeaderElectionConfig{
	LeaseDuration: 15 * time.Second, RenewDeadline: 10 * time.Second, RetryPeriod: 2 * time.Second, ReleaseOnCancel: true,
}

type elector struct {
	elected, stopped chan struct{}
	cancel           func()
}

// campaign runs client-go's elector.
func campaign(t *testing.T, lock resourcelock.Interface, config leaderelection.LeaderElectionConfig) elector {
	ctx, cancel := context.WithCancel(t.Context())
	e := elector{make(chan struct{}), make(chan struct{}), cancel}
	config.Lock, config.Callbacks = lock, leaderelection.LeaderCallbacks{
		OnStartedLeading: func(context.Context) { close(e.elected) },
		OnStoppedLeading: func() { close(e.stopped) },
	}
	go leaderelection.RunOrDie(ctx, config)
	t.Cleanup(func() { <-e.stopped })
	return e
}

func leaseLock(config *rest.Config, namespace, identity string) resourcelock.Interface {
	return &resourcelock.LeaseLock{
		LeaseMeta: metav1.ObjectMeta{Namespace: namespace, Name: "leader"}, LockConfig: resourcelock.ResourceLockConfig{Identity: identity},
		Client: kubernetes.NewForConfigOrDie(config).CoordinationV1(),
	}
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("got %v, want %v", err, want)
	}
}

// mentions returns nil if err contains text.
func mentions(err error, text string) error {
	if err == nil || !strings.Contains(err.Error(), text) {
		return fmt.Errorf("got %v, want an error with %q", err, text)
	}
	return nil
}
