//go:build kubernetes

package tests

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	"github.com/highwater/highwater/kube"
	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

type interceptor func(*http.Request, http.RoundTripper) (*http.Response, error)

// through returns a site whose controller sends its requests to Kubernetes through intercept.
func (s *site) through(intercept interceptor) *site {
	copied := *s
	copied.account = rest.CopyConfig(s.account)
	copied.account.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripFunc(func(r *http.Request) (*http.Response, error) { return intercept(r, next) })
	})
	return &copied
}

// installFor also guards a resource of any group.
func (s *site) installFor(t *testing.T, resource string) {
	s.Apply(t, strings.Replace(s.manifest(t), `[""], resources: [configmaps,`,
		fmt.Sprintf(`["*"], resources: [%s, %[1]s/*, configmaps,`, resource), 1))
	s.awaitGuard(t)
}

// testAnOrphanStaysFenced covers an object that is left after someone has removed a stuck namespace's finalizer.
func testAnOrphanStaysFenced(t *testing.T, s *site) {
	ctx, core, gone := t.Context(), kubernetes.NewForConfigOrDie(s.admin).CoreV1(), s.name+"-gone"
	s.Kubectl(t, "create", "namespace", gone)
	s.Kubectl(t, "-n", gone, "create", "rolebinding", s.name, "--clusterrole=cluster-admin", "--serviceaccount", s.namespace+":"+s.name)
	s.Apply(t, strings.NewReplacer("- default", "- "+gone, "[configmaps,", "[secrets, configmaps,").Replace(s.manifest(t)))
	s.awaitGuard(t)
	old, leader := s.takeOver(t), s.takeOver(t)
	must(t, errorOf(kubernetes.NewForConfigOrDie(leader.config).CoreV1().Secrets(gone).Create(ctx, // no other test guards Secrets
		&corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "orphan"}}, metav1.CreateOptions{})))
	remove := func(config *rest.Config) error {
		return kubernetes.NewForConfigOrDie(config).CoreV1().Secrets(gone).Delete(ctx, "orphan", metav1.DeleteOptions{})
	}

	must(t, errorOf(core.Namespaces().Finalize(ctx, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: gone}}, metav1.UpdateOptions{})))
	missing := fmt.Sprintf("namespaces %q not found", gone)
	testkit.Eventually(t, "the namespace to disappear", func() error { return mentions(core.Namespaces().Delete(ctx, gone, metav1.DeleteOptions{}), missing) })
	testkit.Eventually(t, "admission to miss the namespace", func() error { // until admission's cache has lost it too
		return mentions(errorOf(core.Secrets(gone).Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "orphan"}}, metav1.CreateOptions{})), missing)
	})
	must(t, mentions(remove(old.config), missing))
	must(t, mentions(remove(s.admin), missing))

	s.Kubectl(t, "create", "namespace", gone) // the manual's repair
	wantError(t, remove(old.config), fence.ErrFenced)
	must(t, remove(s.admin))
}

func testAMalformedTokenIsDenied(t *testing.T, s *site) {
	s.install(t)
	must(t, s.create(t.Context(), s.admin, "object"))
	for _, token := range []string{"x", "/1", "1.5", "-1", strings.Repeat("9", 20)} {
		config := rest.CopyConfig(s.account)
		config.Impersonate = rest.ImpersonationConfig{
			UserName: "system:serviceaccount:" + s.namespace + ":" + s.name, Extra: map[string][]string{"highwater-token": {token}},
		}
		must(t, mentions(s.write(t.Context(), config, "object", token), "denied request"))
	}
}

// testOnlyWritesThroughAProxyAreFenced uses a Service without endpoints, so the API server connects to nothing.
func testOnlyWritesThroughAProxyAreFenced(t *testing.T, s *site) {
	s.Kubectl(t, "-n", s.namespace, "create", "service", "clusterip", "web", "--tcp=80")
	s.installFor(t, "services")
	send := func(r replica, method string) error {
		return kubernetes.NewForConfigOrDie(r.config).CoreV1().RESTClient().Verb(method).Namespace(s.namespace).
			Resource("services").Name("web:80").SubResource("proxy").Suffix("healthz").Do(t.Context()).Error()
	}
	standby, old, leader := s.replica(t, kube.Config{}), s.takeOver(t), s.takeOver(t)
	for _, r := range []replica{standby, old, leader} {
		must(t, mentions(send(r, http.MethodGet), "endpoints"))
	}
	must(t, mentions(send(leader, http.MethodPost), "endpoints"))
	wantError(t, send(standby, http.MethodPost), kube.ErrNotLeader)
	wantError(t, send(old, http.MethodPost), fence.ErrFenced)
}

func testABusyObjectCanBeScaled(t *testing.T, s *site) {
	s.install(t)
	admin, writes := s.object(t, s.admin, kinds[1], "busy"), 0
	must(t, admin.create())
	leader := s.through(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		if strings.HasSuffix(r.URL.Path, "/scale") && writes < 12 { // another controller reports progress
			writes++
			must(t, admin.patch(fmt.Sprintf(`{"status":{"progress":%d}}`, writes), "status"))
		}
		return next.RoundTrip(r)
	}).takeOver(t)
	must(t, s.object(t, leader.config, kinds[1], "busy").patch(`{"spec":{"replicas":2}}`, "scale"))
}

// testThrottlingIsRetried refuses each step of a conditional delete in turn, as API Priority and Fairness does.
func testThrottlingIsRetried(t *testing.T, s *site) {
	s.install(t)
	var throttle func(*http.Request) bool
	leader := s.through(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		if !strings.Contains(r.URL.Path, "/configmaps/") || !throttle(r) {
			return next.RoundTrip(r)
		}
		return &http.Response{
			StatusCode: http.StatusTooManyRequests, Request: r, Body: io.NopCloser(strings.NewReader("Too many requests")),
			Header: http.Header{"Retry-After": {"0"}, "Content-Type": {"text/plain"}},
		}, nil
	}).takeOver(t)
	remove := func() error {
		object, err := s.configMaps(s.admin).Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "a"}}, metav1.CreateOptions{})
		must(t, err)
		return s.configMaps(leader.config).Delete(t.Context(), object.Name, *metav1.NewRVDeletionPrecondition(object.ResourceVersion))
	}
	for i, step := range []string{"the first attempt", "the seal", "the second attempt"} {
		sent := 0
		throttle = func(*http.Request) bool { sent++; return sent == i+1 }
		if err := remove(); err != nil || sent < 4 {
			t.Errorf("throttling %s: %v after %d requests", step, err, sent)
		}
	}
	throttle = func(r *http.Request) bool { return r.Method == http.MethodPatch }
	if err := remove(); !apierrors.IsTooManyRequests(err) {
		t.Errorf("throttling every seal: got %v, want TooManyRequests", err)
	}
}

// testASealedProtobufStatusIsWritten uses a ResourceClaim, whose status needs a seal, unlike a Deployment's.
func testASealedProtobufStatusIsWritten(t *testing.T, s *site) {
	s.installFor(t, "resourceclaims")
	claim, err := kubernetes.NewForConfigOrDie(s.admin).ResourceV1().ResourceClaims(s.namespace).Create(t.Context(),
		&resourcev1.ResourceClaim{ObjectMeta: metav1.ObjectMeta{Name: "claim"}}, metav1.CreateOptions{})
	must(t, err)
	attempts := 0
	leader := s.through(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		if strings.Contains(r.Header.Get("Content-Type"), "protobuf") {
			attempts++
		}
		return next.RoundTrip(r)
	}).takeOver(t)
	_, err = kubernetes.NewForConfigOrDie(leader.config).ResourceV1().ResourceClaims(s.namespace).UpdateStatus(t.Context(), claim, metav1.UpdateOptions{})
	if err != nil || attempts != 2 {
		t.Errorf("got %v after %d attempts, want success after 2", err, attempts)
	}
}

// testANewCustomResourceCanBeWritten defines kinds until the API server has lacked the schema of one.
func testANewCustomResourceCanBeWritten(t *testing.T, s *site) {
	s.installFor(t, "widgets")
	refusals, groups := 0, 0
	leader := s.through(func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		response, err := next.RoundTrip(r)
		if err == nil && response.StatusCode == http.StatusServiceUnavailable {
			refusals++
		}
		return response, err
	}).takeOver(t)
	testkit.Eventually(t, "a kind whose schema is late", func() error {
		groups++
		k := kinds[1]
		k.resource.Group = fmt.Sprintf("new%d.example.com", groups)
		s.Apply(t, strings.ReplaceAll(widgetDefinition, "example.com", k.resource.Group))
		testkit.Eventually(t, "the new kind", s.object(t, s.admin, k, "first").create)
		must(t, s.object(t, leader.config, k, "second").create())
		if refusals == 0 {
			return fmt.Errorf("the API server had the schemas of all %d kinds at once", groups)
		}
		return nil
	})
}
