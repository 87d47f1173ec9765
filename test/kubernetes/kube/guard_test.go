//go:build kubernetes

package tests

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/kube"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
)

// useFreely creates, changes and deletes an object whose mark is above every token.
func (s *site) useFreely(t *testing.T, config *rest.Config) {
	t.Helper()
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{
		Name: "free", Annotations: map[string]string{"highwater/" + s.name: "999999999999999"},
	}}
	must(t, errorOf(s.configMaps(config).Create(t.Context(), object, metav1.CreateOptions{})))
	must(t, s.write(t.Context(), config, "free", "changed"))
	must(t, s.configMaps(config).Delete(t.Context(), "free", metav1.DeleteOptions{}))
}

func testOthersAreNotFenced(t *testing.T, s *site) {
	s.install(t)
	leader := s.takeOver(t)
	s.useFreely(t, s.admin)
	s.useFreely(t, newSite(t, s.Plane, s.hw, s.namespace, "other").account)

	deployment := s.object(t, leader.config, kinds[0], "owner")
	must(t, deployment.create())
	owner := metav1.OwnerReference{APIVersion: "apps/v1", Kind: "Deployment", Name: "owner", UID: deployment.get(t).GetUID()}
	child := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "child", OwnerReferences: []metav1.OwnerReference{owner}}}
	must(t, errorOf(s.configMaps(leader.config).Create(t.Context(), child, metav1.CreateOptions{})))
	must(t, s.create(t.Context(), leader.config, "left"))
	s.Kubectl(t, "-n", s.namespace, "wait", "--for=jsonpath={.status.observedGeneration}", "--timeout=2m", "deployment/owner")
	s.Kubectl(t, "-n", s.namespace, "delete", "deployment/owner")
	testkit.Eventually(t, "the garbage collector", func() error {
		return mentions(errorOf(s.configMaps(s.admin).Get(t.Context(), "child", metav1.GetOptions{})), "not found")
	})
	s.Kubectl(t, "delete", "namespace", s.namespace, "--timeout=2m")
}

func testAnIncompleteGuardStopsOnlyTheController(t *testing.T, s *site) {
	other := newSite(t, s.Plane, s.hw, s.namespace, "other")
	must(t, mentions(s.tryToLead(t, 60), "check that guard.yaml is applied"))
	prefix := "highwater." + s.name
	for _, test := range []struct{ missing, want string }{
		{"validatingadmissionpolicy/" + prefix + ".object", ".object is not in effect"},
		{"validatingadmissionpolicybinding/" + prefix + ".shared", ".shared is not in effect"},
		{"mutatingadmissionpolicybinding/" + prefix + ".stamp", ".stamp did not set the mark"},
		{"serviceaccount/highwater-" + s.name, "not found"},
		{"clusterrolebinding/" + prefix, "cannot impersonate"},
	} {
		s.install(t)
		s.Kubectl(t, "-n", s.namespace, "delete", test.missing)
		testkit.Eventually(t, "the missing part to be noticed", func() error { return mentions(s.tryToLead(t, 3), test.want) })
		s.useFreely(t, s.admin)
		s.useFreely(t, other.account)
	}

	s.install(t)
	s.Apply(t, strings.Replace(s.manifest(t), "paramKind: {apiVersion: v1, kind: ServiceAccount}", "paramKind: {apiVersion: v1, kind: Typo}", 1))
	testkit.Eventually(t, "the broken policy to be noticed", func() error { return mentions(s.tryToLead(t, 3), ".shared is not in effect") })
	s.useFreely(t, other.account)

	s.install(t)
	s.Kubectl(t, "-n", s.namespace, "delete", "-l", "highwater/guard="+s.name, "validatingadmissionpolicybindings,"+
		"validatingadmissionpolicies,mutatingadmissionpolicybindings,mutatingadmissionpolicies,"+
		"clusterrolebindings,clusterroles,rolebindings,roles,serviceaccounts")
	must(t, s.create(t.Context(), s.admin, "marked"))
	s.Kubectl(t, "-n", s.namespace, "annotate", "configmap/marked", "highwater/"+s.name+"=5")
	testkit.Eventually(t, "the guard to be uninstalled", func() error { return s.write(t.Context(), s.account, "marked", "uninstalled") })
	s.install(t)
}

func testTheGuardGrantsNothingElse(t *testing.T, s *site) {
	rights := func() []string {
		list := s.Kubectl(t, "-n", s.namespace, "auth", "can-i", "--list", "--as=system:serviceaccount:"+s.namespace+":"+s.name)
		var lines []string
		for line := range strings.Lines(list) {
			lines = append(lines, strings.Join(strings.Fields(line), " "))
		}
		return lines
	}
	before := rights()
	s.install(t)
	added := slices.DeleteFunc(rights(), func(line string) bool { return slices.Contains(before, line) })
	slices.Sort(added)
	if want := []string{
		"serviceaccounts [] [highwater-" + s.name + "] [patch]",
		"serviceaccounts [] [" + s.name + "] [impersonate]",
		"userextras.authentication.k8s.io/highwater-token [] [] [impersonate]",
	}; !slices.Equal(added, want) {
		t.Errorf("the guard granted %q, want %q", added, want)
	}

	leader := s.takeOver(t)
	accounts := kubernetes.NewForConfigOrDie(leader.config).CoreV1().ServiceAccounts(s.namespace)
	for _, patch := range []string{
		`{"secrets":[{"name":"a"}]}`, `{"imagePullSecrets":[{"name":"a"}]}`, `{"automountServiceAccountToken":true}`,
		`{"metadata":{"annotations":{"a":"b"}}}`, addFinalizer,
	} {
		_, err := accounts.Patch(t.Context(), "highwater-"+s.name, types.MergePatchType, []byte(patch), metav1.PatchOptions{})
		must(t, mentions(err, "only the mark may change"))
	}

	tenant := rest.CopyConfig(leader.config)
	tenant.Impersonate.UserName = "tenant"
	must(t, mentions(s.create(t.Context(), tenant, "as-tenant"), `cannot impersonate resource "users"`))
	must(t, leader.ended())
}

func testBadMarksCanBeRepaired(t *testing.T, s *site) {
	s.install(t)
	ctx, key := t.Context(), "highwater/"+s.name
	annotate := func(object, change string) {
		s.Kubectl(t, "-n", s.namespace, "annotate", "--overwrite", object, key+change)
	}
	leader := s.takeOver(t)
	must(t, s.create(ctx, leader.config, "object"))

	annotate("configmap/object", "=4 2")
	err := s.write(ctx, leader.config, "object", "a")
	must(t, errors.Join(mentions(err, key+" must be a fencing token"), leader.ended()))

	annotate("configmap/object", "=999999999999999")
	var stale *fence.StaleTokenError
	if err := s.write(ctx, leader.config, "object", "a"); !errors.As(err, &stale) || stale.HighWater != 999999999999999 {
		t.Fatalf("got %v", err)
	}
	s.Kubectl(t, "annotate", "deployments,configmaps", "--all", "--all-namespaces", key+"-")
	leader = s.takeOver(t)
	must(t, s.write(ctx, leader.config, "object", "a"))

	s.Apply(t, s.manifest(t))
	shown := s.Kubectl(t, "-n", s.namespace, "get", "serviceaccount/highwater-"+s.name, "-o", "jsonpath={.metadata.annotations."+key+"}")
	if shown != s.token(t) {
		t.Errorf("after another apply, the shared mark is %q, want %s", shown, s.token(t))
	}

	leader.RecordEvent("stopped leading")
	s.revoke(t)
	annotate("serviceaccount/highwater-"+s.name, "=999999999999999")
	wantError(t, s.tryToLead(t, 60), fence.ErrFenced)
	annotate("serviceaccount/highwater-"+s.name, "-")
	s.awaitGuard(t)
}

func testTwoControllersShareAnObject(t *testing.T, s *site) {
	other := newSite(t, s.Plane, s.hw, s.namespace, "second")
	s.install(t)
	other.install(t)
	ctx := t.Context()
	old, first, second := s.takeOver(t), s.takeOver(t), other.takeOver(t)
	must(t, s.create(ctx, first.config, "object"))
	for i, r := range []replica{second, first, second} {
		must(t, s.write(ctx, r.config, "object", fmt.Sprint(i)))
	}
	s.dropSharedMark(t)
	wantError(t, s.write(ctx, old.config, "object", "stale"), fence.ErrFenced)
}

func testAStandbyOnlyReads(t *testing.T, s *site) {
	ctx := t.Context()
	standby := s.replica(t, kube.Config{Unguarded: true})
	watch, err := s.configMaps(standby.config).Watch(ctx, metav1.ListOptions{FieldSelector: "metadata.name=object"})
	must(t, err)
	defer watch.Stop()
	must(t, s.create(ctx, s.admin, "object"))
	if event := await(t, "the watch", watch.ResultChan()); event.Type != "ADDED" {
		t.Errorf("got %v", event)
	}
	must(t, kubernetes.NewForConfigOrDie(standby.config).AuthenticationV1().RESTClient().Post().Resource("selfsubjectreviews").
		Body([]byte("{}")).SetHeader("Content-Type", "application/json").Do(ctx).Error())
	wantError(t, s.write(ctx, standby.config, "object", "standby"), kube.ErrNotLeader)

	must(t, standby.acquire(t, 60))
	must(t, s.write(ctx, standby.config, "object", "leader"))
	if err := s.write(ctx, standby.config, "missing", "leader"); !apierrors.IsNotFound(err) {
		t.Errorf("got %v, want NotFound", err)
	}
}

func testPodsAndClusterScopedObjectsAreFenced(t *testing.T, s *site) {
	s.Kubectl(t, "create", "clusterrole", s.name, "--verb=*", "--resource=pods,pods/eviction,nodes,nodes/status")
	s.Kubectl(t, "create", "clusterrolebinding", s.name, "--clusterrole", s.name, "--serviceaccount", s.namespace+":"+s.name)
	s.Apply(t, strings.Replace(s.manifest(t), "[configmaps,", "[pods, pods/*, nodes, nodes/*, configmaps,", 1))
	s.awaitGuard(t)
	ctx := t.Context()
	core := func(r replica) typedcorev1.CoreV1Interface { return kubernetes.NewForConfigOrDie(r.config).CoreV1() }
	evicter, podWriter, nodeWriter, leader := core(s.takeOver(t)), core(s.takeOver(t)), core(s.takeOver(t)), core(s.takeOver(t))

	must(t, errorOf(leader.Nodes().Create(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: s.name}}, metav1.CreateOptions{})))
	pod, err := leader.Pods(s.namespace).Create(ctx, &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{GenerateName: "pod-"},
		Spec:       corev1.PodSpec{NodeName: s.name, ServiceAccountName: s.name, Containers: []corev1.Container{{Name: "c", Image: "c"}}},
	}, metav1.CreateOptions{})
	must(t, err)
	eviction := &policyv1.Eviction{ObjectMeta: metav1.ObjectMeta{Namespace: s.namespace, Name: pod.Name}}
	wantError(t, evicter.Pods(s.namespace).EvictV1(ctx, eviction), fence.ErrFenced)
	must(t, leader.Pods(s.namespace).EvictV1(ctx, eviction)) // no kubelet ends it, so the pod stays

	s.dropSharedMark(t)
	wantError(t, podWriter.Pods(s.namespace).Delete(ctx, pod.Name, *metav1.NewDeleteOptions(0)), fence.ErrFenced)
	must(t, leader.Pods(s.namespace).Delete(ctx, pod.Name, *metav1.NewDeleteOptions(0)))
	status := []byte(`{"status":{"phase":"Running"}}`)
	wantError(t, errorOf(nodeWriter.Nodes().PatchStatus(ctx, s.name, status)), fence.ErrFenced)
	must(t, errorOf(leader.Nodes().PatchStatus(ctx, s.name, status)))
	must(t, leader.Nodes().Delete(ctx, s.name, metav1.DeleteOptions{}))
}
