//go:build kubernetes

package tests

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
)

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// testASealCausesNoConflict matters to a reconciler that records in the status what it has just done elsewhere.
func testASealCausesNoConflict(t *testing.T, s *site) {
	s.install(t)
	leader, ctx := s.takeOver(t), t.Context()
	for name, write := range map[string]func(object, *unstructured.Unstructured) error{
		"update-status": func(o object, read *unstructured.Unstructured) error {
			read.Object["status"] = map[string]any{"volume": "<v1>", "bytes": int64(1<<53 + 1)}
			written, err := o.UpdateStatus(ctx, read, metav1.UpdateOptions{})
			if err == nil && !reflect.DeepEqual(written.Object["status"], read.Object["status"]) {
				return fmt.Errorf("the status is %v", written.Object["status"])
			}
			return err
		},
		"patch-status": func(o object, read *unstructured.Unstructured) error {
			return o.patch(fmt.Sprintf(`{"metadata":{"resourceVersion":%q},"status":{"volume":"v1"}}`, read.GetResourceVersion()), "status")
		},
		"scale": func(o object, read *unstructured.Unstructured) error {
			return o.patch(fmt.Sprintf(`{"metadata":{"resourceVersion":%q},"spec":{"replicas":2}}`, read.GetResourceVersion()), "scale")
		},
		"delete": func(o object, read *unstructured.Unstructured) error {
			return o.Delete(ctx, o.name, *metav1.NewRVDeletionPrecondition(read.GetResourceVersion()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			admin, o := s.object(t, s.admin, kinds[1], name), s.object(t, leader.config, kinds[1], name)
			must(t, admin.create())
			outdated := o.get(t)
			must(t, admin.patch(`{"spec":{"minReadySeconds":1}}`))
			if err := write(o, outdated); !apierrors.IsConflict(err) {
				t.Errorf("with an outdated resource version: got %v, want a conflict", err)
			}

			racing := rest.CopyConfig(s.account)
			racing.Wrap(func(next http.RoundTripper) http.RoundTripper {
				return roundTripFunc(func(r *http.Request) (*http.Response, error) {
					if r.Method == http.MethodPatch && strings.HasSuffix(r.URL.Path, "/widgets/"+name) { // the seal
						must(t, admin.patch(`{"spec":{"minReadySeconds":2}}`))
					}
					return next.RoundTrip(r)
				})
			})
			if err := write(s.object(t, leader.Wrap(racing), kinds[1], name), o.get(t)); !apierrors.IsConflict(err) {
				t.Errorf("with a concurrent write: got %v, want a conflict", err)
			}

			must(t, admin.patch(`{"metadata":{"annotations":null}}`))
			must(t, write(o, o.get(t)))
		})
	}
}

// testTheGuardChangesOnlyTheMark also checks that a reconciler which owns all annotations does not wake itself up.
func testTheGuardChangesOnlyTheMark(t *testing.T, s *site) {
	s.install(t)
	leader, ctx, key := s.takeOver(t), t.Context(), "highwater/"+s.name
	admin, o := s.object(t, s.admin, kinds[1], "object"), s.object(t, leader.config, kinds[1], "object")
	must(t, errors.Join(admin.create(), admin.patch(`{"metadata":{"annotations":{"example.com/note":"<é>"}},
		"spec":{"big":9007199254740993,"small":0.1,"empty":{},"list":[null,[]],"text":"\u0000\n"}}`)))
	before := o.get(t)
	must(t, o.patch("{}"))
	after := o.get(t)
	unstructured.RemoveNestedField(after.Object, "metadata", "annotations", key)
	after.SetResourceVersion(before.GetResourceVersion())
	if !reflect.DeepEqual(before, after) {
		t.Errorf("the seal changed\n%v to\n%v", before, after)
	}

	must(t, s.create(ctx, leader.config, "object"))
	configMap := s.object(t, leader.config, kind{resource: corev1.SchemeGroupVersion.WithResource("configmaps")}, "object")
	for _, o := range []object{o, configMap} {
		for name, write := range map[string]func() error{
			"an update without annotations": func() error {
				read := o.get(t)
				read.SetAnnotations(map[string]string{})
				return errorOf(o.Update(ctx, read, metav1.UpdateOptions{}))
			},
			"a patch that removes all annotations": func() error { return o.patch(`{"metadata":{"annotations":null}}`) },
			"a patch that removes the mark":        func() error { return o.patch(`{"metadata":{"annotations":{"` + key + `":null}}}`) },
			"an apply": func() error {
				read, desired := o.get(t), &unstructured.Unstructured{}
				desired.SetGroupVersionKind(read.GroupVersionKind())
				desired.SetName(o.name)
				desired.SetLabels(map[string]string{"a": "b"})
				return errorOf(o.Apply(ctx, o.name, desired, metav1.ApplyOptions{FieldManager: "test"}))
			},
		} {
			must(t, write())
			first := o.get(t)
			must(t, write())
			if second := o.get(t); !reflect.DeepEqual(first, second) || second.GetAnnotations()[key] != s.token(t) {
				t.Errorf("repeating %s changed\n%v to\n%v", name, first, second)
			}
		}
	}
}
