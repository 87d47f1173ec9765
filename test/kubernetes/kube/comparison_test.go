//go:build kubernetes

package tests

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
)

var comparisonSeed = flag.Uint64("comparison-seed", 1, "the seed of the requests that are compared with and without the guard")

// step is one request to the object "object".
type step struct {
	kind              kind
	verb, subresource string
	version           string // the precondition: "none", "current" or "outdated"
	protobuf, dryRun  bool
	unmarked          bool // the leader has not written the object
	value             int  // a negative one is invalid for most requests
}

// steps returns every form of request in random order: once so that it needs a seal, and once with random options.
func steps(random *rand.Rand) (all []step) {
	for _, k := range kinds {
		for _, verb := range []string{"get", "create", "update", "merge", "strategic", "json-test", "json-replace", "apply", "delete", "deletecollection"} {
			for _, subresource := range []string{"", "status", "scale"} {
				whole := verb == "create" || strings.HasPrefix(verb, "delete")
				for _, binary := range []bool{false, true} {
					if whole && subresource != "" || binary && (k != kinds[0] || !whole && verb != "update") {
						continue
					}
					version := []string{"none", "current", "outdated"}[random.IntN(3)]
					all = append(all, step{k, verb, subresource, "current", binary, false, true, 1 + random.IntN(99)},
						step{k, verb, subresource, version, binary, random.IntN(5) == 0, random.IntN(2) == 0, random.IntN(8) - 1})
				}
			}
		}
	}
	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// request returns the step's method and body for an object, whose resource version is the precondition.
func (p step) request(t *testing.T, u *unstructured.Unstructured) (method, contentType string, body []byte) {
	section, field := "spec", "minReadySeconds"
	switch p.subresource {
	case "status":
		section, field = "status", "replicas"
	case "scale":
		field = "replicas"
		u.SetAPIVersion("autoscaling/v1")
		u.SetKind("Scale")
		delete(u.Object, "spec")
	}
	must(t, unstructured.SetNestedField(u.Object, int64(p.value), section, field))
	encode := func(value any) []byte {
		data, err := json.Marshal(value)
		must(t, err)
		return data
	}
	version, body := u.GetResourceVersion(), encode(u.Object)
	switch p.verb {
	case "get":
		return "GET", "", nil
	case "merge":
		return "PATCH", string(types.MergePatchType), body
	case "strategic":
		return "PATCH", string(types.StrategicMergePatchType), body
	case "apply":
		return "PATCH", string(types.ApplyPatchType), append([]byte("--- # YAML\n"), body...)
	case "json-test", "json-replace":
		patch := []map[string]any{{"op": "add", "path": "/" + section, "value": u.Object[section]}}
		if version != "" {
			patch = append(patch, map[string]any{"op": strings.TrimPrefix(p.verb, "json-"), "path": "/metadata/resourceVersion", "value": version})
		}
		return "PATCH", string(types.JSONPatchType), encode(patch)
	case "create":
		u.SetResourceVersion("")
		method, body = "POST", encode(u.Object)
	case "update":
		method = "PUT"
	default:
		options := metav1.DeleteOptions{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "DeleteOptions"}}
		if version != "" {
			options.Preconditions = &metav1.Preconditions{ResourceVersion: &version}
		}
		if p.dryRun {
			options.DryRun = []string{metav1.DryRunAll}
		}
		method, body = "DELETE", encode(options)
	}
	if !p.protobuf {
		return method, runtime.ContentTypeJSON, body
	}
	typed, err := runtime.Decode(scheme.Codecs.UniversalDeserializer(), body)
	must(t, err)
	body, err = runtime.Encode(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), typed)
	must(t, err)
	return method, runtime.ContentTypeProtobuf, body
}

type outcome struct {
	code             int
	reason           metav1.StatusReason
	response, stored string
}

func (s *site) perform(t *testing.T, config *rest.Config, p step) (got outcome) {
	admin := s.object(t, s.admin, p.kind, "object")
	if p.unmarked && p.verb == "create" {
		must(t, admin.DeleteCollection(t.Context(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	} else if p.unmarked && apierrors.IsNotFound(admin.patch(`{"metadata":{"annotations":null}}`)) {
		must(t, admin.create())
	}
	read := func() *unstructured.Unstructured {
		u, err := admin.Get(t.Context(), admin.name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return &unstructured.Unstructured{}
		}
		must(t, err)
		return u
	}
	u := admin.manifest(0)
	u.SetResourceVersion(map[string]string{"current": read().GetResourceVersion(), "outdated": "1"}[p.version])
	method, contentType, body := p.request(t, u)
	path := []string{"apis", p.kind.resource.GroupVersion().String(), "namespaces", s.namespace, p.kind.resource.Resource}
	if p.verb != "create" && p.verb != "deletecollection" {
		path = append(path, admin.name, p.subresource)
	}
	request := kubernetes.NewForConfigOrDie(config).CoreV1().RESTClient().Verb(method).AbsPath(path...).Body(body).
		SetHeader("Content-Type", contentType).SetHeader("Accept", runtime.ContentTypeJSON).Param("fieldManager", "controller")
	if p.verb == "apply" {
		request.Param("force", "true")
	}
	if p.dryRun {
		request.Param("dryRun", metav1.DryRunAll)
	}
	result := request.Do(t.Context()).StatusCode(&got.code)
	if data, err := result.Raw(); err == nil {
		var response any
		must(t, json.Unmarshal(data, &response))
		got.response = fmt.Sprint(s.normalize(response, p.kind))
	}
	got.reason, got.stored = apierrors.ReasonForError(result.Error()), fmt.Sprint(s.normalize(read().Object, p.kind))
	return got
}

// normalize removes the mark, and what differs between any two objects. A Deployment's generation counts the mark.
func (s *site) normalize(value any, k kind) any {
	switch value := value.(type) {
	case []any:
		var items []string // managedFields is ordered by time
		for _, item := range value {
			items = append(items, fmt.Sprint(s.normalize(item, k)))
		}
		return slices.Sorted(slices.Values(items))
	case map[string]any:
		for _, key := range []string{"highwater/" + s.name, "namespace", "uid", "resourceVersion", "creationTimestamp", "time"} {
			delete(value, key)
		}
		for key := range value {
			value[key] = s.normalize(value[key], k)
			if key == "annotations" && fmt.Sprint(value[key]) == "map[]" || key == "generation" && k == kinds[0] {
				delete(value, key)
			}
		}
	}
	return value
}

func testRequestsBehaveAsWithoutTheGuard(t *testing.T, s *site) {
	s.install(t)
	plain, leader, codes := newSite(t, s.Plane, s.hw, s.name+"-plain", "plain"), s.takeOver(t), map[int]int{}
	for i, p := range steps(rand.New(rand.NewPCG(*comparisonSeed, 0))) {
		want, got := plain.perform(t, plain.account, p), s.perform(t, leader.config, p)
		if got != want {
			t.Fatalf("step %d, %+v:\nwith the guard: %+v\nwithout it:     %+v", i, p, got, want)
		}
		unsupported := p.kind == kinds[1] && (p.verb == "strategic" || p.verb == "apply" && p.subresource == "scale")
		valid := p.unmarked && p.version == "current" && p.value >= 0 && !unsupported
		codes[got.code]++
		if valid && got.code/100 != 2 {
			t.Errorf("step %d, %+v, also fails without the guard: %+v", i, p, got)
		}
	}
	t.Log("status codes:", codes)
	if codes[409] == 0 || codes[422] == 0 {
		t.Error("the requests include no conflict, or no invalid one")
	}
}
