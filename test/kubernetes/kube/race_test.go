//go:build kubernetes

package tests

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/testkit"
	admissionv1 "k8s.io/api/admission/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

type kind struct {
	resource schema.GroupVersionResource
	name     string
}

var kinds = []kind{
	{schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: "deployments"}, "Deployment"},
	{schema.GroupVersionResource{Group: "example.com", Version: "v1", Resource: "widgets"}, "Widget"},
}

// object is one object as one client sees it.
type object struct {
	dynamic.ResourceInterface
	kind kind
	name string
	ctx  context.Context
}

func (s *site) object(t *testing.T, config *rest.Config, k kind, name string) object {
	return object{dynamic.NewForConfigOrDie(config).Resource(k.resource).Namespace(s.namespace), k, name, t.Context()}
}

// manifest has no annotations. A deployment is paused, and has no replicas at first.
func (o object) manifest(minReadySeconds int) *unstructured.Unstructured {
	var u unstructured.Unstructured
	if err := u.UnmarshalJSON(fmt.Appendf(nil, `{"apiVersion":%q,"kind":%q,"metadata":{"name":%q},"spec":{
		"paused":true,"replicas":0,"minReadySeconds":%d,"selector":{"matchLabels":{"a":"b"}},
		"template":{"metadata":{"labels":{"a":"b"}},"spec":{"containers":[{"name":"c","image":"c"}]}}}}`,
		o.kind.resource.GroupVersion(), o.kind.name, o.name, minReadySeconds)); err != nil {
		panic(err)
	}
	return &u
}

func (o object) create() error {
	return errorOf(o.Create(o.ctx, o.manifest(0), metav1.CreateOptions{}))
}

func (o object) patch(patch string, subresources ...string) error {
	return errorOf(o.Patch(o.ctx, o.name, types.MergePatchType, []byte(patch), metav1.PatchOptions{}, subresources...))
}

func (o object) get(t *testing.T) *unstructured.Unstructured {
	t.Helper()
	u, err := o.Get(o.ctx, o.name, metav1.GetOptions{})
	must(t, err)
	return u
}

func errorOf[T any](_ T, err error) error { return err }

// verb writes the number n to an object, or deletes it.
type verb struct {
	name string
	do   func(o object, n int) error
}

var verbs = []verb{
	{"patch", func(o object, n int) error { return o.patch(fmt.Sprintf(`{"spec":{"minReadySeconds":%d}}`, n)) }},
	{"status", func(o object, n int) error {
		return o.patch(fmt.Sprintf(`{"status":{"collisionCount":%d}}`, n), "status")
	}},
	{"scale", func(o object, n int) error { return o.patch(fmt.Sprintf(`{"spec":{"replicas":%d}}`, n), "scale") }},
	{"apply", func(o object, n int) error {
		return errorOf(o.Apply(o.ctx, o.name, o.manifest(n), metav1.ApplyOptions{FieldManager: "test", Force: true}))
	}},
	{"update", func(o object, n int) error {
		return update(o, func(current *unstructured.Unstructured) error {
			replacement := o.manifest(n)
			replacement.SetResourceVersion(current.GetResourceVersion())
			replacement.SetFinalizers(current.GetFinalizers())
			return errorOf(o.Update(o.ctx, replacement, metav1.UpdateOptions{}))
		})
	}},
	{"update-status", func(o object, n int) error {
		return update(o, func(current *unstructured.Unstructured) error {
			current.Object["status"] = map[string]any{"collisionCount": int64(n)}
			return errorOf(o.UpdateStatus(o.ctx, current, metav1.UpdateOptions{}))
		})
	}},
	{"seal", func(o object, _ int) error { return o.patch("{}") }},
	{"delete", func(o object, _ int) error { return o.Delete(o.ctx, o.name, metav1.DeleteOptions{}) }},
	{"deletecollection", func(o object, _ int) error {
		return o.DeleteCollection(o.ctx, metav1.DeleteOptions{}, metav1.ListOptions{FieldSelector: "metadata.name=" + o.name})
	}},
}

// update reads again after a conflict, as a controller does.
func update(o object, write func(*unstructured.Unstructured) error) error {
	for o.ctx.Err() == nil {
		current, err := o.Get(o.ctx, o.name, metav1.GetOptions{})
		if err == nil {
			err = write(current)
		}
		if !apierrors.IsConflict(err) {
			return err
		}
	}
	return o.ctx.Err()
}

const addFinalizer = `{"metadata":{"finalizers":["example.com/keep"]}}`

func testALeadersWritesLeaveItsMark(t *testing.T, s *site) {
	s.install(t)
	leader, token := s.takeOver(t), s.token(t)
	for _, k := range kinds {
		for _, v := range verbs[:len(verbs)-1] { // deletecollection leaves no mark
			t.Run(k.name+"/"+v.name, func(t *testing.T) {
				admin := s.object(t, s.admin, k, v.name)
				must(t, errors.Join(admin.create(), admin.patch(addFinalizer)))
				must(t, v.do(s.object(t, leader.config, k, v.name), 7))
				after := admin.get(t)
				if mark := after.GetAnnotations()["highwater/"+s.name]; mark != token {
					t.Errorf("the mark is %q, want %s", mark, token)
				}
				written := strings.Contains(fmt.Sprint(after.Object["spec"], after.Object["status"]), ":7")
				if v.name != "seal" && !written && after.GetDeletionTimestamp() == nil {
					t.Errorf("the write had no effect: %v", after)
				}
			})
		}
	}
	dry := s.object(t, leader.config, kinds[1], "dry")
	must(t, s.object(t, s.admin, kinds[1], "dry").create())
	must(t, dry.Delete(t.Context(), dry.name, metav1.DeleteOptions{DryRun: []string{metav1.DryRunAll}}))
	if marks := dry.get(t).GetAnnotations(); len(marks) > 0 {
		t.Errorf("a dry run set %v", marks)
	}
	must(t, verbs[len(verbs)-1].do(dry, 0))
	must(t, mentions(errorOf(dry.Get(t.Context(), dry.name, metav1.GetOptions{})), "not found"))
}

// stall is a validating webhook that holds one of the controller's requests. The API server calls it after the
// policies have admitted that request, and before the write to etcd.
type stall struct {
	next atomic.Pointer[chan chan struct{}]
}

func (s *site) startStall(t *testing.T) *stall {
	w := &stall{}
	var called atomic.Bool
	server := httptest.NewTLSServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		var review admissionv1.AdmissionReview
		if json.NewDecoder(r.Body).Decode(&review) != nil {
			return
		}
		called.Store(true)
		if arrived := w.next.Swap(nil); arrived != nil {
			release := make(chan struct{})
			*arrived <- release
			select {
			case <-release:
			case <-r.Context().Done():
			}
		}
		review.Request, review.Response = nil, &admissionv1.AdmissionResponse{UID: review.Request.UID, Allowed: true}
		json.NewEncoder(out).Encode(review)
	}))
	t.Cleanup(server.Close)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	s.Apply(t, fmt.Sprintf(`
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: %[1]s}
webhooks:
  - name: stall.example.com
    clientConfig: {url: %[2]q, caBundle: %[3]s}
    matchConditions: [{name: controller, expression: "request.userInfo.username.endsWith(':%[1]s')"}]
    rules: [{apiGroups: [apps, example.com], apiVersions: [v1], operations: ["*"], resources: ["*/*"]}]
    admissionReviewVersions: [v1]
    sideEffects: None
    timeoutSeconds: 30`, s.name, server.URL, base64.StdEncoding.EncodeToString(ca)))
	probe := s.object(t, s.takeOver(t).config, kinds[1], "probe")
	must(t, probe.create())
	testkit.Eventually(t, "the webhook", func() error {
		err := probe.patch("{}")
		if !called.Load() {
			return fmt.Errorf("the webhook was not called: %v", err)
		}
		return nil
	})
	return w
}

// hold starts a request, and returns when it has been admitted. finish lets it continue, and returns its result.
func (w *stall) hold(t *testing.T, request func() error) (finish func() error) {
	arrived, result := make(chan chan struct{}, 1), make(chan error, 1)
	w.next.Store(&arrived)
	go func() { result <- request() }()
	select {
	case err := <-result:
		t.Fatalf("the request was not held: %v", err)
		return nil
	case release := <-arrived:
		return func() error {
			close(release)
			return await(t, "the held request", result)
		}
	}
}

func testAnOlderTokenCannotChangeWhatTheSuccessorWrote(t *testing.T, s *site) {
	s.install(t)
	webhook := s.startStall(t)
	for _, k := range kinds {
		for i, v := range verbs {
			for j, when := range []string{"later", "racing"} {
				successors := verbs[(i+j)%(len(verbs)-2)] // each but the deletes, in turn
				t.Run(fmt.Sprintf("%s/%s %s after %s", k.name, when, v.name, successors.name), func(t *testing.T) {
					name := when + "-" + v.name
					old := s.takeOver(t)
					stale := s.object(t, old.config, k, name)
					must(t, stale.create())
					finish := func() error { return v.do(stale, 3) }
					if when == "racing" {
						if v.name == "seal" {
							finish = func() error { return stale.patch(`{"metadata":{"annotations":null,"labels":{"a":"b"}}}`) }
						}
						finish = webhook.hold(t, finish)
					}
					successor := s.object(t, s.takeOver(t).config, k, name)
					must(t, successors.do(successor, 2))
					before := successor.get(t)
					s.dropSharedMark(t)

					err := finish()
					wantError(t, err, fence.ErrFenced)
					wantError(t, old.ended(), fence.ErrFenced)
					if !apierrors.IsForbidden(err) {
						t.Errorf("%v is not Forbidden", err)
					}
					if after := successor.get(t); state(after) != state(before) {
						t.Errorf("the object changed from %s to %s", state(before), state(after))
					}
				})
			}
		}
	}
}

// state returns what the verbs can change. The resource version also changes when Kubernetes writes a status.
func state(u *unstructured.Unstructured) string {
	count, _, _ := unstructured.NestedInt64(u.Object, "status", "collisionCount")
	annotations := u.GetAnnotations()
	delete(annotations, "deployment.kubernetes.io/revision")
	return fmt.Sprint(u.Object["spec"], count, u.GetLabels(), annotations, u.GetDeletionTimestamp())
}

func testTheSharedMarkFencesCreatesAndUntouchedObjects(t *testing.T, s *site) {
	s.install(t)
	ctx := t.Context()
	must(t, s.create(ctx, s.admin, "untouched"))
	must(t, s.create(ctx, s.admin, "deleted"))
	creator, recreator, writer, deleter := s.takeOver(t), s.takeOver(t), s.takeOver(t), s.takeOver(t)
	successor := s.takeOver(t)
	wantError(t, s.create(ctx, creator.config, "new"), fence.ErrFenced)
	wantError(t, s.write(ctx, writer.config, "untouched", "stale"), fence.ErrFenced)
	wantError(t, s.configMaps(deleter.config).Delete(ctx, "untouched", metav1.DeleteOptions{}), fence.ErrFenced)
	must(t, s.configMaps(successor.config).Delete(ctx, "deleted", metav1.DeleteOptions{}))
	wantError(t, s.create(ctx, recreator.config, "deleted"), fence.ErrFenced)
	must(t, mentions(s.create(ctx, s.account, "new"), "fence token required"))
}

// testAdmittedRequestsThatTheGuardCannotStop keeps the manual's list of windows true.
func testAdmittedRequestsThatTheGuardCannotStop(t *testing.T, s *site) {
	s.install(t)
	webhook := s.startStall(t)
	widget := func(r replica, name string) object { return s.object(t, r.config, kinds[1], name) }

	finish := webhook.hold(t, widget(s.takeOver(t), "created").create)
	o := widget(s.takeOver(t), "created")
	must(t, finish())

	finish = webhook.hold(t, func() error { return verbs[0].do(o, 1) })
	o = widget(s.takeOver(t), "created")
	must(t, finish())

	// Removing the last finalizer deletes the object without comparing its resource version. The first attempt uses a
	// cached object, and so ends with another read. The second does not.
	must(t, errors.Join(o.patch(addFinalizer), o.Delete(o.ctx, o.name, metav1.DeleteOptions{})))
	finish = webhook.hold(t, func() error { return o.patch(`{"metadata":{"finalizers":null}}`) })
	must(t, verbs[0].do(s.object(t, s.admin, kinds[1], "created"), 2))
	finish = webhook.hold(t, finish)
	successor := widget(s.takeOver(t), "created")
	must(t, successor.patch("{}"))
	must(t, finish())
	must(t, mentions(successor.patch("{}"), "not found"))
}

// testTheSharedMarkReachesEveryAPIServer raises the shared mark through one API server, and at once sends creates with
// the previous token to another. It logs how long the first rejection takes, which bounds that server's lag.
func testTheSharedMarkReachesEveryAPIServer(t *testing.T, s *site) {
	s.install(t)
	const rounds, first = 200, int64(1) << 53 // neighbours above it are equal as floating-point numbers
	as := func(server int, token int64) *rest.Config {
		config := rest.CopyConfig(s.account)
		config.Host, config.Impersonate = s.Servers[server].URL, rest.ImpersonationConfig{
			UserName: "system:serviceaccount:" + s.namespace + ":" + s.name,
			Extra:    map[string][]string{"highwater-token": {fmt.Sprint(token)}},
		}
		return config
	}
	// Each API server loads validating and mutating policies separately. These two creates need both.
	testkit.Eventually(t, "the second API server to load the guard", func() error {
		return errors.Join(mentions(s.create(t.Context(), as(1, 1), "late", metav1.DryRunAll), "fence stale"),
			s.create(t.Context(), as(1, first), "late", metav1.DryRunAll))
	})
	var late int
	var windows []time.Duration
	for token := first; token < first+rounds; token++ {
		stale := as(1, token-1)
		must(t, errorOf(kubernetes.NewForConfigOrDie(as(0, token)).CoreV1().ServiceAccounts(s.namespace).Patch(
			t.Context(), "highwater-"+s.name, types.MergePatchType, []byte("{}"), metav1.PatchOptions{})))
		raised := time.Now()
		err := s.create(t.Context(), stale, "late", metav1.DryRunAll)
		if err == nil {
			late++
		}
		for err == nil && time.Since(raised) < testkit.Patience {
			err = s.create(t.Context(), stale, "late", metav1.DryRunAll)
		}
		must(t, mentions(err, fmt.Sprintf("fence stale token=%d high_water=%d;", token-1, token)))
		windows = append(windows, time.Since(raised))
	}
	slices.Sort(windows)
	t.Logf("%d of %d rounds admitted a stale create; the first rejection arrived after %v (median), %v (maximum)",
		late, rounds, windows[rounds/2], windows[rounds-1])
}
